"""A network between clients and a local port that a test can cut or delay, without root."""

import contextlib
import socket
import threading
import time


class ClientNetwork:
    def __init__(self, target_port: int) -> None:
        self._target = ("127.0.0.1", target_port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.request_delay_s = 0.0
        self.n_delays = 0  # Requests that are sent together share a delay.
        self._is_up = threading.Event()
        self._is_up.set()
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, seconds: float) -> None:
        """Holds back all data and all closes for this long."""
        self._is_up.clear()
        time.sleep(seconds)
        self._is_up.set()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(self._target) as server:
            replies = threading.Thread(target=self._copy, args=(server, client), daemon=True)
            replies.start()
            self._copy(client, server, is_request=True)
            replies.join()

    def _copy(self, source: socket.socket, sink: socket.socket, is_request: bool = False) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self._is_up.wait()
                if is_request and self.request_delay_s:
                    self.n_delays += 1
                    time.sleep(self.request_delay_s)
                sink.sendall(data)
        self._is_up.wait()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)
