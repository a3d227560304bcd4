# Three groups of one module, each preferring another node: they move one by one, and what fails on one node lands beside what runs on another.
# lab-slow: yes
start_all()


def leads(machine, group):
    """The target of `group` is active there; the group default has the plain name."""
    machine.wait_for_unit("cluster-primary.target" if group == "default" else f"cluster-primary@{group}.target")


with subtest("each node leads its own"):
    leads(alpha, "default")
    leads(beta, "db")
    leads(witness, "mail")
    for machine, unit in ((alpha, "nginx.service"), (beta, "db.service"), (witness, "mail.service")):
        machine.require_unit_state(unit)

with subtest("one is moved by hand, and the others notice nothing"):
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[] | select(.name == \"mail\").candidates[] | select(.name == \"beta\").ready'")
    pid = beta.get_unit_property("db.service", "MainPID")
    witness.succeed("hotspare switchover mail")
    leads(beta, "mail")
    t.assertEqual(beta.get_unit_property("db.service", "MainPID"), pid)
    alpha.require_unit_state("nginx.service")

with subtest("beta loses its power: both of its groups land where they may"):
    pid = alpha.get_unit_property("nginx.service", "MainPID")
    beta.crash()
    leads(alpha, "db")
    leads(witness, "mail")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
