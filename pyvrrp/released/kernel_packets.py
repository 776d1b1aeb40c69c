from pyvrrp.kernel.packets import LinuxPackets
from pyvrrp.released.adapters import method_of


@method_of(LinuxPackets)
def close_all(self: LinuxPackets) -> None:
    shared = {name for listener in self._shared.values() for name, _ in listener.interfaces.values()}
    for interface in {key[0] for key in self._listeners} | shared:
        self.close(interface)
    self._netlink.close()
    self._link_layer.close()
    self._epoll.close()
