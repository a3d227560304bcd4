# Makes systemd log the beginning of nginx's start, which it omits for Type=simple.
{
  nodes.beta.systemd.services.nginx.serviceConfig.Type = "exec";
}
