"""Simulates a slow disk and a network for this process and for all servers that it starts."""

import contextlib
import ctypes
import functools
import os
import socket
import statistics
import time
from collections.abc import Iterator

from common import ROOT, Processes, build, give_up, wait_until
from networks import private_network, run_ip, sent_bytes

SYNC_MS = 2
ROUND_TRIP_MS = 1

# Both ends of the detour have this address, so that they need no ARP.
DETOUR_MAC = "02:00:00:00:00:01"


@functools.cache
def _slow_disk() -> ctypes.CDLL:
    build("bench-slow-sync")
    library = ctypes.CDLL(f"{ROOT}/build/bench/slow_sync/libbench-slow-sync.so")
    library.slow_sync_count.restype = ctypes.c_uint64
    error = library.slow_sync_start(ctypes.c_uint64(SYNC_MS * 1_000_000))
    if error != 0:
        give_up(f"cannot delay syncs with a seccomp filter: {os.strerror(error)}")
    return library


def delay_syncs() -> None:
    """The delay lasts until this process exits. Further calls have no effect."""
    _slow_disk()


def count_delayed_syncs() -> int:
    return int(_slow_disk().slow_sync_count())


def _route_loopback_through_detour() -> None:
    """Packets for 127.0.0.1 leave through `out`, and are delivered if they return through `in`."""
    for device in ("out", "in"):
        run_ip(f"link add {device} address {DETOUR_MAC} type veth peer name wire-{device}")
        for name, value in (("route_localnet", 1), ("accept_local", 1), ("rp_filter", 0)):
            for scope in ("all", device):
                path = f"/proc/sys/net/ipv4/conf/{scope}/{name}"
                with open(path, "w", encoding="ascii") as file:
                    file.write(str(value))
        run_ip(f"link set {device} arp off up")
        run_ip(f"link set wire-{device} up")
    run_ip("link set lo up")
    run_ip("route add 127.0.0.1 dev out src 127.0.0.1 table 100")
    run_ip("rule add priority 1 iif lo lookup 100")
    run_ip("rule add priority 2 lookup local")
    run_ip("rule delete priority 0")


def _count_packet_sockets() -> int:
    with open("/proc/self/net/packet", encoding="ascii") as file:
        return len(file.readlines()) - 1


@contextlib.contextmanager
def delayed_network(directory: str, delay_ms: float = ROUND_TRIP_MS) -> Iterator[None]:
    """Delays every packet, as if each process had its own host. It uses chaos-wire because some
    kernels lack netem. Requires root."""
    build("chaos-wire")
    command = [f"{ROOT}/build/chaos/chaos-wire", "wire-out", "wire-in"]
    command += [str(delay_ms / 2), "0", "0", "0.0.0.0"]
    with private_network(), contextlib.ExitStack() as stack:
        _route_loopback_through_detour()
        wire = Processes(directory)
        stack.callback(wire.stop)
        wire.start("wire", command)
        # A real network does not wait for a processor.
        os.sched_setscheduler(wire.running[0].pid, os.SCHED_FIFO, os.sched_param(1))
        wait_until(lambda: _count_packet_sockets() == 2, "chaos-wire to start")
        yield
        if sent_bytes(os.getpid(), "lo") > 0:
            give_up("some packets bypassed the simulated network")


def round_trip_ms() -> float:
    """Measures the median round trip between two sockets."""
    times = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as one, listener.accept()[0] as other:
            for _ in range(200):
                started = time.monotonic()
                for sender, receiver in ((one, other), (other, one)):
                    sender.sendall(b"x")
                    receiver.recv(1)
                times.append((time.monotonic() - started) * 1000)
    return statistics.median(times)
