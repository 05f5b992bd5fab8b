"""Hosts for nodes: a network namespace each, or without root the loopback address for all."""

import contextlib
import ctypes
import os
import subprocess
from collections.abc import Iterator

CLONE_NEWNET = 0x40000000
OWN_ADDRESS = "10.77.0.200/24"


def sent_bytes(pid: int, device: str) -> int:
    """Through a device of this process's network, with the heads of the packets."""
    with open(f"/proc/{pid}/net/dev", encoding="ascii") as file:
        lines = dict(line.strip().split(":") for line in file if ":" in line)
    return int(lines[device].split()[8])


def run_ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


def _open_network() -> int:
    return os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def _new_network() -> int:
    """Moves this process into a new namespace, and returns a descriptor that keeps it alive."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot make a network namespace, which requires root")
    return _open_network()


def _enter(network: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(network, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    """Runs the block in an empty network namespace."""
    original = _open_network()
    try:
        os.close(_new_network())
        yield
    finally:
        _enter(original)
        os.close(original)


class Loopback:
    name = "on loopback, where bytes of other programs count as well"

    def add_host(self) -> tuple[int, str]:
        """Its number and its address."""
        return 1, "127.0.0.1"

    @contextlib.contextmanager
    def at(self, number: int) -> Iterator[None]:
        """What is started meanwhile runs on this host."""
        yield

    def sent_by(self, pids: list[int]) -> int:
        return sent_bytes(pids[0], "lo")


class Namespaces(Loopback):
    """This process moves into a network of its own, with a bridge that the hosts are plugged into.
    The namespaces have no names, and end with their processes."""

    name = "in network namespaces"

    def __init__(self) -> None:
        self.own = _new_network()
        self.hosts: dict[int, int] = {}
        run_ip("link add bridge0 type bridge")
        self._bring_up("bridge0", OWN_ADDRESS)

    def add_host(self) -> tuple[int, str]:
        number = len(self.hosts) + 1
        address = f"10.77.0.{number}"
        self.hosts[number] = _new_network()
        own = f"/proc/{os.getpid()}/fd/{self.own}"
        run_ip(f"link add eth0 type veth peer name host{number} netns {own}")
        self._bring_up("eth0", f"{address}/24")
        _enter(self.own)
        run_ip(f"link set host{number} master bridge0 up")
        return number, address

    @contextlib.contextmanager
    def at(self, number: int) -> Iterator[None]:
        _enter(self.hosts[number])
        try:
            yield
        finally:
            _enter(self.own)

    def sent_by(self, pids: list[int]) -> int:
        return sum(sent_bytes(pid, "eth0") for pid in pids)

    def _bring_up(self, device: str, address: str) -> None:
        run_ip(f"address add {address} dev {device}")
        run_ip(f"link set {device} up")
        run_ip("link set lo up")
