# With `on-quorum-loss "kill"`, a primary is not reset while its killed service frees 8 GiB of memory, whether the gate or the stop proof has killed it.
# lab-config: on-quorum-loss "kill"; unit "large.service"; hold-down "1s"
# lab-slow: yes
from fixtures.hiccups import blackout, protected

FILL = "for n in 1 2 3 4; do dd if=/dev/zero bs=2G count=1 iflag=fullblock | (head -c 1 >> /run/filled; sleep infinity) & done; wait"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/large.service").write_text(f"[Service]\nExecStart=sh -c 'until rm /run/fill 2>&-; do sleep 1; done; {FILL}'\n")
start_all()

for fault in ("true", "systemctl kill -s STOP cluster-lease"):
    with subtest(f"a blackout after `{fault}`"):
        primary, standby = protected(alpha, beta)
        primary.succeed(": > /run/filled; touch /run/fill")
        primary.wait_until_succeeds("test $(stat -c %s /run/filled) = 4", timeout=180)
        primary.succeed(fault)
        with blackout(witness, standby, primary):
            primary.wait_until_fails("pgrep -x dd", timeout=60)
        protected(alpha, beta)
        primary.succeed("test -e /run/filled")
