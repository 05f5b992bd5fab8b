"""Watching a cluster from outside: who leads, and whether writes are answered."""

import json
import selectors
import socket
import threading
import time

from harness import layout, resp, splits

POLL_S = 0.2
PROBE_S = 0.03
PROBE_TIMEOUT_S = 0.5
NS = 1_000_000_000
EXACT_EXPIRY_LEVEL = 4
STALE_LEADER_NS = 2 * NS  # for which a deposed leader may still report that it leads


class LeaderWatch(threading.Thread):
    """Asks one node again and again; a thread for each, so that a paused one delays nobody."""

    def __init__(self, watch, node):
        super().__init__(daemon=True, name=f"watch-{node.name}")
        self.watch = watch
        self.node = node
        self.stopping = threading.Event()

    def run(self):
        client = None
        while not self.stopping.wait(POLL_S):
            try:
                client = client or self.node.client(timeout_s=1)
                shards = resp.shards_of(client)
                if len(shards) > self.watch.n_mapped:
                    self.watch.note_splits(splits.splits_of(client))
                self.watch.note(self.node.id, shards)
                if self.watch.exact_from_ns is None:
                    self.watch.note_level(int(resp.info_of(client, "cluster").get("feature_level", 1)))
            except (OSError, resp.ReplyError, ValueError):
                if client:
                    client.close()
                client = None
        if client:
            client.close()


class Watch:
    """Leaders of all shards, as the node with the highest term tells, and when they changed."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.lock = threading.Lock()
        self.leaders = {}  # shard: (term, node)
        self.views = {}  # node: what it told last
        self.changes = []  # (time in ns, shard, term, node)
        self.confirmed_ns = {}  # shard: when its leader last reported that it leads
        self.elections = []  # (from ns, to ns), within which a new term's leader took over
        self.exact_from_ns = None  # when the cluster was first seen at EXACT_EXPIRY_LEVEL
        self.n_mapped = cluster.n_founded  # shards in ...
        self.owners = splits.owners_of(cluster.n_founded, [])  # ... the shard of each slot
        self.threads = [LeaderWatch(self, node) for node in cluster.nodes]

    def start(self):
        for thread in self.threads:
            thread.start()

    def add(self, node):
        thread = LeaderWatch(self, node)
        self.threads.append(thread)
        thread.start()

    def stop(self):
        for thread in self.threads:
            thread.stopping.set()
        for thread in self.threads:
            thread.join(10)

    def note(self, node, shards):
        with self.lock:
            if len(shards) >= self.cluster.n_founded:
                self.views[node] = shards
                self.cluster.n_shards = max(self.cluster.n_shards, len(shards))
            for number, shard in shards.items():
                if shard["role"] != "leader":
                    continue
                term, known = self.leaders.get(number, (0, 0))
                if shard["term"] >= term:
                    self._confirm(number, is_new=shard["term"] > term)
                if shard["term"] > term:
                    self.leaders[number] = (shard["term"], node)
                    if known != node:
                        self.changes.append((time.monotonic_ns(), number, shard["term"], node))

    def _confirm(self, shard: int, is_new: bool) -> None:
        now_ns = time.monotonic_ns()
        if is_new:
            # The child of a split has no earlier leader of its own.
            since_ns = self.confirmed_ns.get(shard, min(self.confirmed_ns.values(), default=now_ns))
            since_ns -= STALE_LEADER_NS
            while self.elections and self.elections[-1][1] >= since_ns:
                since_ns = min(since_ns, self.elections.pop()[0])
            self.elections.append((since_ns, now_ns))
        self.confirmed_ns[shard] = now_ns

    def note_level(self, level: int) -> None:
        if level >= EXACT_EXPIRY_LEVEL:
            self.exact_from_ns = time.monotonic_ns()

    def unsteady_periods(self) -> list[tuple[int, int]]:
        """Returns the periods, in ns, in which keys may expire late: around elections, below the
        feature level of exact expiry, and after the last observation."""
        never_ns = 1 << 62
        with self.lock:
            last_ns = min(self.confirmed_ns.values(), default=STALE_LEADER_NS) - STALE_LEADER_NS
            return [(0, self.exact_from_ns or never_ns), *self.elections, (last_ns, never_ns)]

    def note_splits(self, known: list[splits.Split]) -> None:
        made = [split for split in known if split.index != 0]
        with self.lock:
            if self.cluster.n_founded + len(made) > self.n_mapped:
                self.n_mapped = self.cluster.n_founded + len(made)
                self.owners = splits.owners_of(self.cluster.n_founded, made)

    def leader_of(self, shard):
        """Number of the node, 0 when unknown."""
        with self.lock:
            return self.leaders.get(shard, (0, 0))[1]

    def voters_of(self, shard: int) -> set[int]:
        with self.lock:
            return layout.voters_of(self.views, shard)

    def led_by(self, node):
        with self.lock:
            return [shard for shard, (_, leader) in sorted(self.leaders.items()) if leader == node]


class _Probe:
    """One connection that writes to one shard through one node."""

    def __init__(self, prober, node, shard, project):
        self.prober = prober
        self.node = node
        self.shard = shard
        self.project = project
        self.hello = [resp.encode("AUTH", project, "open")]
        if credentials := prober.cluster.credentials:
            self.hello = [resp.encode("AUTH", *credentials), resp.encode("PROJECT", "USE", project)]
        self.socket = None
        self.sent = 0.0
        self.next = 0.0
        self.waiting = 0  # replies
        self.number = 0
        self.is_greeting = True  # the reply that is waited for is that of AUTH, no write's
        self.pending = b""

    def tick(self, now):
        if self.socket is None:
            if now >= self.next:
                self._connect(now)
        elif self.waiting:
            if now - self.sent > PROBE_TIMEOUT_S:
                self._drop(now)
        elif now >= self.next:
            self.is_greeting = False
            self._send(resp.encode("SET", f"probe-{self.node.id}", self.number), now)

    def _connect(self, now):
        self.socket = socket.socket()
        self.socket.setblocking(False)
        self.socket.connect_ex((self.node.host, self.node.port))
        self.pending = b""
        self.sent, self.waiting = now, 1
        self.is_greeting = True
        self.prober.selector.register(self.socket, selectors.EVENT_WRITE, self)

    def _send(self, data, now, replies=1):
        self.number += 1
        self.next = now + PROBE_S
        self.sent, self.waiting = now, replies
        try:
            self.socket.send(data)
        except OSError:
            self._drop(now)

    def _drop(self, now):
        self.prober.selector.unregister(self.socket)
        self.socket.close()
        self.socket = None
        self.waiting = 0
        self.next = now + PROBE_S

    def on_ready(self, events, now):
        if events & selectors.EVENT_WRITE:
            if self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                self._drop(now)
                return
            self.prober.selector.modify(self.socket, selectors.EVENT_READ, self)
            self._send(b"".join(self.hello), now, len(self.hello))
            return
        try:
            data = self.socket.recv(65536)
        except OSError:
            data = b""
        if not data:
            self._drop(now)
            return
        self.pending += data
        while b"\r\n" in self.pending and self.waiting:
            line, self.pending = self.pending.split(b"\r\n", 1)
            self.waiting -= 1
            if line == b"+OK" and not self.is_greeting:
                self.prober.note(self.shard)
            elif line.startswith(b"-NOPROJECT"):
                self._send(resp.encode("PROJECT", "CREATE", self.project), now)

    def close(self):
        if self.socket:
            self.socket.close()


class Prober(threading.Thread):
    """Writes a key in every shard through every node, many times a second: a shard is available while
    any of them is answered. Finds the gaps."""

    LEAST_GAP_S = 0.1

    def __init__(self, cluster, watch):
        super().__init__(daemon=True, name="prober")
        self.cluster = cluster
        self.watch = watch
        self.selector = selectors.DefaultSelector()
        self.stopping = threading.Event()
        self.last_ok = {}  # shard: ns
        self.gaps = []  # (shard, from ns, to ns)
        self.n_ok = 0
        self.probes = []
        self.nodes = list(cluster.nodes)
        self.probed = None  # the owners of slots that the probes were made for

    def _cover_shards(self) -> None:
        """A probe whose project has gone to a child stays with it, and the parent gets new ones."""
        self.probed = owners = self.watch.owners
        for probe in self.probes:
            probe.shard = owners[resp.slot_of(probe.project)]
        for shard in set(owners) - {probe.shard for probe in self.probes}:
            project = splits.project_in(owners, shard, "chaos-probe")
            self.probes += [_Probe(self, node, shard, project) for node in self.nodes]
            self.last_ok.pop(shard, None)

    def note(self, shard):
        now = time.monotonic_ns()
        last = self.last_ok.get(shard)
        self.last_ok[shard] = now
        self.n_ok += 1
        if last is not None and now - last > self.LEAST_GAP_S * NS:
            self.gaps.append((shard, last, now))

    def available(self, within_s=1.0):
        """How many shards were written to within the last second."""
        limit = time.monotonic_ns() - int(within_s * NS)
        return sum(last > limit for last in list(self.last_ok.values()))

    def run(self):
        while not self.stopping.is_set():
            if self.probed is not self.watch.owners:
                self._cover_shards()
            for key, events in self.selector.select(0.01):
                key.data.on_ready(events, time.monotonic())
            now = time.monotonic()
            for probe in self.probes:
                probe.tick(now)
        for probe in self.probes:
            probe.close()

    def stop(self):
        self.stopping.set()
        self.join(10)


class FaultLog:
    """faults.jsonl, and the same in memory for the report."""

    def __init__(self, path):
        self.file = open(path, "w", encoding="utf-8")
        self.entries = []

    def note(self, fault, target, event, **details):
        entry = {"t": time.monotonic_ns(), "fault": fault, "target": target, "e": event, **details}
        self.entries.append(entry)
        self.file.write(json.dumps(entry) + "\n")
        self.file.flush()

    def close(self):
        self.file.close()
