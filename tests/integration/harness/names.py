"""Two name servers, and a resolver configuration with which child processes use them."""

import ctypes
import os
import socket
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

CLONE_NEWNS = 0x20000
MS_BIND, MS_REC, MS_SLAVE = 0x1000, 0x4000, 0x80000
HEADER_SIZE = 12
TYPE_A = b"\0\1"
NO_SUCH_NAME = 3


def _answer(query: bytes, hosts: Mapping[str, str]) -> bytes:
    """Encodes a response as in RFC 1035, section 4.1."""
    labels, at = [], HEADER_SIZE
    while size := query[at]:
        labels.append(query[at + 1 : at + 1 + size].decode())
        at += 1 + size
    address = hosts.get(".".join(labels).lower())
    record = b""
    if address and query[at + 1 : at + 3] == TYPE_A:
        # The fields are a pointer to the question's name, the type, the class, the TTL and a size.
        record = b"\xc0\x0c" + TYPE_A + b"\0\1" + bytes(4) + b"\0\4" + socket.inet_aton(address)
    flags = bytes([0x81, 0x80 | (0 if address else NO_SUCH_NAME)])
    counts = bytes([0, 1, 0, bool(record), 0, 0, 0, 0])
    return query[:2] + flags + counts + query[HEADER_SIZE : at + 5] + record


class NameServers:
    """Needs root and a private network. The servers end with this process."""

    def __init__(self, folder: str, addresses: Sequence[str], hosts: Mapping[str, str]) -> None:
        self.is_first_down = False
        self._folder = folder
        self._hosts = hosts
        self._files = {
            "resolv.conf": "".join(f"nameserver {address}\n" for address in addresses),
            "nsswitch.conf": "passwd: files\nhosts: files dns\n",
        }
        for name, text in self._files.items():
            Path(folder, name).write_text(text, encoding="ascii")
        for address in addresses:
            server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            server.bind((address, 53))
            arguments = (server, address == addresses[0])
            threading.Thread(target=self._serve, args=arguments, daemon=True).start()

    def _serve(self, server: socket.socket, is_first: bool) -> None:
        while True:
            query, sender = server.recvfrom(512)
            if not (is_first and self.is_first_down):
                server.sendto(_answer(query, self._hosts), sender)

    def use(self) -> None:
        """Runs in a child before its program starts. Only that child sees the configuration."""
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.unshare(CLONE_NEWNS) or libc.mount(None, b"/", None, MS_REC | MS_SLAVE, None):
            raise OSError(ctypes.get_errno(), "cannot make a mount namespace")
        for name in self._files:
            source, target = os.path.join(self._folder, name), f"/etc/{name}"
            if libc.mount(source.encode(), target.encode(), None, MS_BIND, None):
                raise OSError(ctypes.get_errno(), f"cannot mount {target}")
