"""A Redis server beside ours, to compare with and to move from."""

import os
import shutil
import subprocess

from harness.cluster import free_port
from harness.resp import Client
from harness.server import end_with_parent
from harness.wait import wait_for


def redis_program():
    """IKV_REDIS selects another server, such as Valkey."""
    return (os.environ.get("IKV_REDIS") or shutil.which("redis-server")
            or shutil.which("redis-check-rdb"))


class Redis:
    """A Redis server. Debian's redis-tools bring the program under another name, and it is by its
    name that it knows what to do."""

    def __init__(self, test, *settings):
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"
        self.settings = ("--dir", test.folder, *settings)
        test.addCleanup(self.end)
        self.start()

    def start(self):
        self.process = subprocess.Popen(
            ["redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--save", "",
             *self.settings],
            executable=redis_program(),
            stdout=subprocess.DEVNULL,
            preexec_fn=end_with_parent,  # noqa: PLW1509 - no threads yet
        )
        wait_for(lambda: Client(self.port).close() is None, "redis-server to listen")

    def client(self):
        return Client(self.port)

    def end(self):
        self.process.kill()
        self.process.wait()
