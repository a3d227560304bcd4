# Declares the methods that driver.py adds, for the type check of the NixOS test driver.
class LabMachine(QemuMachine):
    block_network: "Callable[[int], None]"
    unblock_network: "Callable[[int], None]"
    freeze: "Callable[[], None]"
    thaw: "Callable[[], None]"
    copy_text: "Callable[[str, str], None]"


_by_name: "dict[str, Any]" = {machine.name: machine for machine in driver.machines}
machines: list[LabMachine] = list(_by_name.values())
