"""Two hosts on one machine: this process, with all that it starts, and another one beside it. Both
are networks of the test's own, which end with it."""

import contextlib
import ctypes
import os
import subprocess
from collections.abc import Iterator

from harness.server import end_with_parent

CLONE_NEWNET = 0x40000000


def _leave_network() -> int:
    """Into a new one; the descriptor keeps it."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise PermissionError(ctypes.get_errno(), "a network of its own needs root")
    return os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def use_private_loopback() -> None:
    """Moves this process into a network that has only loopback addresses."""
    os.close(_leave_network())
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class OtherHost:
    """`own` addresses are this process's from now on, `other` those of the host beside it; each has
    the length of its prefix, such as 10.77.0.1/24."""

    def __init__(self, own: list[str], other: list[str]) -> None:
        self.network = f"/proc/{os.getpid()}/fd/{_leave_network()}"
        _leave_network()
        ip = ("ip",)
        there = (*self.command(), "ip")
        peer = ("peer", "name", "eth0", "netns", self.network)
        self._run(*ip, "link", "add", "eth0", "type", "veth", *peer)
        for tool, addresses in ((ip, own), (there, other)):
            # A link's own address comes a second or two later, and Chromium ends its requests then.
            self._run(*tool, "link", "set", "eth0", "addrgenmode", "none")
            for address in addresses:
                without_wait = ["nodad"] if ":" in address else []
                self._run(*tool, "address", "add", address, "dev", "eth0", *without_wait)
            for device in ("lo", "eth0"):
                self._run(*tool, "link", "set", device, "up")

    def command(self) -> tuple[str, ...]:
        """Before a command: it runs on the other host."""
        return ("nsenter", f"--net={self.network}")

    @staticmethod
    def _run(*command: str) -> None:
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"{' '.join(command)}: {result.stderr}"


class FarHost:
    """Another host, 10.77.0.2, at the end of a long cable: this process becomes 10.77.0.1. What
    either sends arrives `delay_ms` later, and of a thousand packets `lost` do not."""

    OWN, OTHER = "10.77.0.1", "10.77.0.2"

    def __init__(self, wire: str, delay_ms: int, lost: int) -> None:
        cable = _leave_network()
        self._there = _leave_network()
        self._here = _leave_network()
        ends = ((self._here, self.OWN, "near"), (self._there, self.OTHER, "far"))
        for network, address, end in ends:
            peer = ("peer", "name", "eth0", "netns", f"/proc/{os.getpid()}/fd/{network}")
            self._run(cable, "ip", "link", "add", end, "type", "veth", *peer)
            self._run(cable, "ip", "link", "set", end, "up")
            self._run(network, "ip", "address", "add", f"{address}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                self._run(network, "ip", "link", "set", device, "up")
            hook = "{ type filter hook input priority 0; }"
            self._run(network, "nft", "add", "table", "inet", "loss")
            self._run(network, "nft", "add", "chain", "inet", "loss", "arriving", hook)
            rule = f"iifname eth0 numgen random mod 1000 < {lost} drop"
            self._run(network, "nft", "add", "rule", "inet", "loss", "arriving", *rule.split())
        self.wire = subprocess.Popen(
            [*self._enter(cable), wire, "near", "far", str(delay_ms), "0", "0", "0.0.0.0"],
            preexec_fn=end_with_parent,
        )

    def cut(self) -> None:
        self.wire.kill()
        self.wire.wait()

    @contextlib.contextmanager
    def there(self) -> Iterator[None]:
        """What this thread starts, listens to and connects to meanwhile is of the other host."""
        self._move(self._there)
        try:
            yield
        finally:
            self._move(self._here)

    @staticmethod
    def _move(network: int) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(network, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    @staticmethod
    def _enter(network: int) -> tuple[str, ...]:
        return ("nsenter", f"--net=/proc/{os.getpid()}/fd/{network}")

    def _run(self, network: int, *command: str) -> None:
        OtherHost._run(*self._enter(network), *command)
