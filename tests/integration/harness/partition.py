"""Network partitions between real nodes, without root. Clients still reach every node."""

import contextlib
import socket
import struct
import threading
import time
from collections.abc import Iterable

from harness.cluster import Cluster, Node, free_port


class PeerProxies:
    """Puts a proxy in front of each node's peer port. Create it before the cluster starts."""

    def __init__(self, cluster: Cluster) -> None:
        self._side: set[int] = set()
        self._delays_s: dict[int, float] = {}
        self._changed = threading.Condition()
        self._listeners = []
        for node in cluster.nodes:
            port = free_port()
            node.settings["peer_listen"] = f"{node.host}:{port}"
            listener = socket.create_server((node.host, node.peer_port))
            self._listeners.append(listener)
            threading.Thread(target=self._accept, args=(listener, node, port), daemon=True).start()
        cluster.write_configs()

    def separate(self, side: Iterable[Node]) -> None:
        """Holds back all traffic between these nodes and the others. An empty side heals."""
        with self._changed:
            self._side = {node.id for node in side}
            self._changed.notify_all()

    def delay(self, node: Node, seconds: float) -> None:
        """Delays everything that the other nodes send to this one."""
        self._delays_s[node.id] = seconds

    def close(self) -> None:
        self.separate([])
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, node: Node, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                arguments = (listener.accept()[0], node, port)
                threading.Thread(target=self._serve, args=arguments, daemon=True).start()

    def _serve(self, incoming: socket.socket, node: Node, port: int) -> None:
        with incoming, contextlib.suppress(OSError, struct.error):
            # HELLO names its sender after the header and the cluster: see raft/transport/wire.h.
            offset = 20 + len(node.cluster.name)
            hello = incoming.recv(offset + 8, socket.MSG_PEEK | socket.MSG_WAITALL)
            ends = {node.id, *struct.unpack_from("<Q", hello, offset)}
            with socket.create_connection((node.host, port)) as outgoing:
                back = threading.Thread(target=self._copy, args=(outgoing, incoming, ends))
                back.start()
                self._copy(incoming, outgoing, ends, node.id)
                back.join()

    def _copy(
        self, source: socket.socket, target: socket.socket, ends: set[int], receiver: int = 0
    ) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                with self._changed:
                    self._changed.wait_for(lambda: len(ends & self._side) != 1)
                if receiver in self._delays_s:
                    time.sleep(self._delays_s[receiver])
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
