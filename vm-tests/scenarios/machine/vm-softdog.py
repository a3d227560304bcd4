# As vm-watchdog, with the watchdog that Linux itself has for machines without one: nothing gets a processor any more on the machine that leads; the other
# node leads when the lease is over, and the machine is reset.
# lab-machines: alpha
# lab-config: hold-down "1s"; moves-per-hour 0
from machine_leads import machine_leads, turns
from watchdog import SOFTDOG, STARVE, dies_with_its_power_on, leads_again

machine_leads(alpha, beta, witness, client)
dies_with_its_power_on(alpha, beta, subtest, SOFTDOG, STARVE)
with subtest("it comes back as a standby, and leads when it is asked to"):
    leads_again(alpha, beta)
with subtest("clients had answers from one at a time"):
    t.assertEqual(turns(client, alpha), ["alpha", "beta", "alpha"])
