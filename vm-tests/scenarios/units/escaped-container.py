# A container that a script starts is judged by its cgroup, and a password in a probe is refused.
# lab-config: unit "stack.service"
# As Docker's engine does, it runs each container in a scope of its own below the parent that the Compose file names.
DOCKER = """#!/bin/sh
test "$2" = up || exec systemctl stop docker-web.scope
systemd-run -q --scope --unit=docker-web --slice="$(cat /etc/stack.parent)" setsid -f sleep infinity
"""
FILES = {
    "usr/local/bin/docker": DOCKER,
    "usr/local/bin/stack": "#!/bin/sh\ncd /srv && docker compose up -d\n",
    "etc/stack.parent": "system.slice",
    "etc/systemd/system/stack.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/usr/local/bin/stack\nExecStop=docker compose down\n",
}
ROUND = "cd /var/lib/hotspare-footprint; touch request; while [ -e request ]; do sleep 0.2; done"

for node in (alpha, beta):
    for path, text in FILES.items():
        (node.root / path).write_text(text)
        (node.root / path).chmod(0o755 if text.startswith("#!") else 0o644)
start_all()
alpha.wait_for_unit("cluster-up.service")

with subtest("a container outside the slice degrades the group on every node"):
    alpha.succeed(ROUND, ROUND)
    witness.wait_until_succeeds("(hotspare status || true) | grep 'stack.service runs docker-web.scope outside the gate'")
    t.assertEqual(witness.execute("hotspare status --check")[0], 1)

with subtest("in the slice, it raises no alarm, and neither does an unrelated container"):
    alpha.succeed("systemd-run -q --scope --unit=docker-other setsid -f sleep infinity >/dev/null 2>&1; sleep 0.1")
    for node in (alpha, beta):
        node.succeed("echo cluster-default.slice > /etc/stack.parent")
    alpha.succeed("systemctl restart stack", ROUND, ROUND)
    witness.wait_until_succeeds("hotspare status --check")

with subtest("a password in a probe's URL is refused without being printed"):
    alpha.succeed("sed 's|unit \"stack.service\"|&; probe \"http\" \"http://admin:hunter2@127.0.0.1/\"|' /etc/hotspare/cluster.kdl > /root/draft.kdl")
    refusal = alpha.fail("hotspare check /root/draft.kdl 2>&1")
    t.assertIn("every user can read the password in a probe", refusal)
    t.assertNotIn("hunter2", refusal)
