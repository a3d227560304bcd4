fn main() -> std::process::ExitCode {
    hotspare_daemon::set_version(env!("HOTSPARE_VERSION"));
    hotspare_health::main()
}
