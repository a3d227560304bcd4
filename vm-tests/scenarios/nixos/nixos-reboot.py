# A reboot of the primary stops its services in order, while the node still has its addresses and its VPN.
# lab-packages: rsync
# lab-slow: yes
start_all()
alpha.wait_for_unit("slow.service")
alpha.wait_for_unit("hotspare-vpn.target")
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("the standby takes over, and the former primary returns as standby"):
    alpha.reboot()
    beta.wait_for_unit("slow.service")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    alpha.wait_for_unit("cluster-standby.target")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")

with subtest("a service whose stop outlasts the lease has finished it"):
    t.assertEqual(alpha.succeed("cat /var/log/slow-stop").strip(), "finished")

with subtest("the VPN has stopped after the lease client"):
    t.assertEqual(alpha.succeed("cat /var/log/leased-at-vpn-stop").strip(), "0")
