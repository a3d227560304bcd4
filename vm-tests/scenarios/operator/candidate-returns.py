# A node that is stopped, removed from a group and added again in the same boot becomes a standby.
def set_candidates(names):
    for node in (alpha, beta, witness):
        node.succeed(f"""sed -i '/^group "default"/{{n;s/candidates.*/candidates {names}/}}' /etc/hotspare/cluster.kdl; hotspare apply""")


start_all()
alpha.wait_for_unit("cluster-primary.target")
alpha.wait_until_succeeds("hotspare status")

beta.succeed("systemctl stop cluster-standby.target")
set_candidates('"alpha"')
set_candidates('"alpha" "beta"')
alpha.wait_until_succeeds("hotspare status")
alpha.succeed("hotspare switchover --to beta")
