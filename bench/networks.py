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
        self.own = self._new_network()
        self.hosts: dict[int, int] = {}
        self._ip("link add bridge0 type bridge")
        self._bring_up("bridge0", OWN_ADDRESS)

    def add_host(self) -> tuple[int, str]:
        number = len(self.hosts) + 1
        address = f"10.77.0.{number}"
        self.hosts[number] = self._new_network()
        own = f"/proc/{os.getpid()}/fd/{self.own}"
        self._ip(f"link add eth0 type veth peer name host{number} netns {own}")
        self._bring_up("eth0", f"{address}/24")
        self._enter(self.own)
        self._ip(f"link set host{number} master bridge0 up")
        return number, address

    @contextlib.contextmanager
    def at(self, number: int) -> Iterator[None]:
        self._enter(self.hosts[number])
        try:
            yield
        finally:
            self._enter(self.own)

    def sent_by(self, pids: list[int]) -> int:
        return sum(sent_bytes(pid, "eth0") for pid in pids)

    def _bring_up(self, device: str, address: str) -> None:
        self._ip(f"address add {address} dev {device}")
        self._ip(f"link set {device} up")
        self._ip("link set lo up")

    @staticmethod
    def _ip(words: str) -> None:
        subprocess.run(["ip", *words.split()], check=True)

    @staticmethod
    def _new_network() -> int:
        """This process is in it then; the descriptor keeps it."""
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot make a network namespace; try --loopback")
        return os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)

    @staticmethod
    def _enter(network: int) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(network, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
