# The machine that leads is dead and has its power: nothing gets a processor any more, process 1 and the gate least of all, or its kernel is gone. The other
# node leads when the lease is over, and the hardware's watchdog, which process 1 has stopped feeding, resets the machine, which comes back as a standby.
# lab-machines: alpha
# lab-kernel: release
# lab-config: hold-down "1s"; moves-per-hour 0
from machine_leads import machine_leads, turns
from watchdog import CRASH, I6300ESB, PANIC, STARVE, dies_with_its_power_on, leads_again

alpha.devices = ["-device", "i6300esb"]
machine_leads(alpha, beta, witness, client)
for how, last_words in ((STARVE, ""), (CRASH, PANIC)):
    dies_with_its_power_on(alpha, beta, subtest, I6300ESB, how, last_words)
    with subtest("it comes back as a standby, and leads when it is asked to"):
        leads_again(alpha, beta)
with subtest("clients had answers from one at a time"):
    t.assertEqual(turns(client, alpha), ["alpha", "beta"] * 2 + ["alpha"])
