"""Ordinary clients of other projects, which must be served during a surge."""

import collections
import contextlib
import random
import socket
import threading
import time

from generator.watchdog import STALL_S, Fault
from harness.resp import Client, ReplyError, encode

PAUSE_S = 0.5
TRANSIENT = ("BUSY", "NOLEADER", "UNCERTAIN")
LOGINS_PER_NODE = 100


class Bystanders:
    """For each project, a thread keeps logging in at a random node, writing and reading."""

    def __init__(self, watchdog, projects, max_wait_s):
        self.watchdog = watchdog
        self.max_wait_s = max_wait_s
        self.served = {project.name: time.monotonic() for project in projects}
        self.longest_wait_s = 0
        self.results = []
        self.refusals = {}  # the latest of each project
        self.error = None
        self.stopping = threading.Event()
        for project in projects:
            threading.Thread(target=self.run, args=(project,), daemon=True).start()

    def run(self, project):
        while not self.stopping.wait(PAUSE_S):
            try:
                self.visit(random.choice(self.watchdog.nodes), project)
                self.served[project.name] = time.monotonic()
                self.results.append("OK")
            except OSError:
                self.results.append("CLOSED")
            except ReplyError as error:
                self.results.append(error.code)
                self.refusals[project.name] = error.text
                if error.code not in TRANSIENT:
                    self.error = f"{project.name} got {error}"

    def visit(self, node, project):
        login = project.name, project.token
        with Client(node.port, timeout_s=STALL_S, credentials=login) as client:
            if client.call("INCR", "visits") > int(client.call("GET", "visits")):
                self.error = f"{project.name} lost a write"

    def check(self):
        name = min(self.served, key=self.served.get)
        self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - self.served[name])
        if self.error or self.longest_wait_s > self.max_wait_s:
            raise Fault(self.error or f"{name} is not served: {self} {self.refusals.get(name, '')}")

    def __str__(self):
        results = dict(collections.Counter(self.results))
        return f"other projects waited for at most {self.longest_wait_s:.1f} s, and got {results}"


@contextlib.contextmanager
def logins_in_progress(nodes, projects):
    """Half of the logins are incomplete. The others have a wrong token, which no cache knows."""
    with contextlib.ExitStack() as stack:
        for n, node in enumerate(nodes * LOGINS_PER_NODE):
            project = random.choice(projects)
            login = encode("AUTH", project.name, f"{project.token[:-4]}{n:04}")
            link = stack.enter_context(socket.create_connection((node.host, node.port), STALL_S))
            link.sendall(login[:-4] if n // len(nodes) % 2 else login)
        yield
