"""Gray failures: defects of a host that persist while its node keeps running. chaos/run checks
progress during them, and `bench/run availability` measures it."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from dataclasses import dataclass

from harness.hosts import Cluster, Node
from harness.log_reader import LogReader
from harness.net import CLIENT_HOST, Network
from harness.resp import Client, ReplyError

TICK_S = 0.1
MIB = 1 << 20


def equip(cluster: Cluster, needs: Collection[str]) -> None:
    """Prepares the hosts for defects with these needs, before the nodes are configured."""
    if "names" in needs:
        cluster.add_name_servers()
    if "log-reader" in needs:
        for node in cluster.nodes:
            node.log_reader = LogReader(node.log_path)


@dataclass
class Span:
    """The time.monotonic() of a defect's beginning and end, and what went wrong meanwhile."""

    begin_s: float
    end_s: float
    complaints: list[str]


class Defect:
    """`node` has the defect, and leads `shard` at its beginning."""

    kind = ""
    needs: tuple[str, ...] = ()
    allows_writes = True  # Otherwise only reads and deletions must succeed.
    spares_node = False  # The node itself must keep serving too.

    def __init__(self, cluster: Cluster, node: Node, shard: int) -> None:
        assert isinstance(cluster.network, Network)
        self.cluster = cluster
        self.network = cluster.network
        self.node = node
        self.shard = shard

    def gateways(self) -> list[Node]:
        """Returns the nodes through which every shard must be served."""
        return list(self.cluster.nodes if self.spares_node else self.cluster.others(self.node))

    def hold(self, seconds: float, observe: Callable[[], None]) -> Span:
        """Keeps the defect for this long, and calls `observe` again and again."""
        begin_s = time.monotonic()
        try:
            self.begin()
            while (elapsed_s := time.monotonic() - begin_s) < seconds:
                self.tick(elapsed_s)
                observe()
                time.sleep(TICK_S)
            return Span(begin_s, time.monotonic(), self.complaints())
        finally:
            self.end()

    def begin(self) -> None:
        """Causes the defect."""

    def tick(self, elapsed_s: float) -> None:
        """Performs the steps that are due."""

    def complaints(self) -> list[str]:
        """Checks what the cluster owes besides progress, just before the defect ends."""
        return []

    def end(self) -> None:
        """Repairs the host."""


class HungSync(Defect):
    """A leader's disk completes no sync."""

    kind = "hung-sync"
    needs = ("disk",)

    def begin(self) -> None:
        assert self.node.disk is not None
        self.node.disk.command("hangsync")

    def complaints(self) -> list[str]:
        led = self.cluster.shards_led_by(self.node)
        return [f"{self.node.name} still leads the shards {led}"] if led else []

    def end(self) -> None:
        assert self.node.disk is not None
        self.node.disk.heal()


class Cut(Defect):
    needs = ("network",)

    def paths(self) -> set[tuple[int, int]]:
        raise NotImplementedError

    def begin(self) -> None:
        self.network.add_cuts(self.paths())

    def end(self) -> None:
        self.network.remove_cuts(self.paths())


class ClientCut(Cut):
    """The clients' host cannot reach a leader, which the other nodes can."""

    kind = "client-cut"

    def paths(self) -> set[tuple[int, int]]:
        return {(CLIENT_HOST, self.node.id)}


class CutLink(Cut):
    """The link between a leader and one other node is cut."""

    kind = "cut-link"
    spares_node = True

    def paths(self) -> set[tuple[int, int]]:
        other = self.cluster.others(self.node)[0]
        return {(self.node.id, other.id), (other.id, self.node.id)}


class Unstable(Defect):
    """The node must stay healthy for longer after each relapse before it gets its shards back."""

    RETURNS_MAX = 2  # Probations of 10, 20 and 40 s leave time for two returns in a minute.
    _leads = True
    n_returns = 0

    def note_leadership(self) -> None:
        leads = bool(self.cluster.shards_led_by(self.node))
        self.n_returns += leads and not self._leads
        self._leads = leads

    def complaints(self) -> list[str]:
        is_rare = self.n_returns <= self.RETURNS_MAX
        return [] if is_rare else [f"{self.node.name} got shards back {self.n_returns} times"]


class Stalls(Unstable):
    """A leader freezes for 1.5 s every 8 s."""

    kind = "stalls"

    def tick(self, elapsed_s: float) -> None:
        if elapsed_s % 8 < 1.5:
            self.node.pause()
        else:
            self.node.resume()
        self.note_leadership()

    def end(self) -> None:
        self.node.resume()


class LossyNode(Unstable):
    """A leader loses 20% of the packets from other nodes."""

    kind = "lossy-node"
    needs = ("network",)

    def begin(self) -> None:
        self.network.set_loss(self.node.id, 200)

    def tick(self, elapsed_s: float) -> None:
        self.note_leadership()

    def end(self) -> None:
        self.network.set_loss(self.node.id, 0)


class DeadDns(Defect):
    """The first of two name servers is down, and a leader restarts."""

    kind = "dead-dns"
    needs = ("network", "names")
    spares_node = True

    def begin(self) -> None:
        assert self.cluster.names is not None
        self.cluster.names.is_first_down = True
        self.node.ask_to_stop()
        self.node.wait_stopped()
        self.node.start()

    def end(self) -> None:
        assert self.cluster.names is not None
        self.cluster.names.is_first_down = False


class UnreadStderr(Defect):
    """Nobody reads a leader's standard error."""

    kind = "unread-stderr"
    needs = ("log-reader",)
    spares_node = True
    _n_lines = 0

    def begin(self) -> None:
        assert self.node.log_reader is not None
        self.node.log_reader.stall()

    def tick(self, elapsed_s: float) -> None:
        if elapsed_s >= self._n_lines:
            self._n_lines += 1
            self.node.provoke_log_line()

    def end(self) -> None:
        assert self.node.log_reader is not None
        self.node.log_reader.resume()


class ExpandingWrite(Defect):
    """Every disk has 100 MiB free, and a small transaction creates 160 MiB of bitmaps."""

    kind = "expanding-write"
    needs = ("disk",)
    allows_writes = False
    spares_node = True
    NOTICE_S = 2  # The nodes learn of their free space within this time.
    _writer: Client | None = None

    def begin(self) -> None:
        self._project = self.cluster.project_of_each_shard("bitmaps")[self.shard]
        self.node.call("SET", "days", 10, project=self._project)
        for node in self.cluster.nodes:
            assert node.disk is not None
            node.disk.command("full", 100 * MIB)

    def tick(self, elapsed_s: float) -> None:
        """The reply is not read, because the node may accept or refuse the transaction."""
        if elapsed_s >= self.NOTICE_S and self._writer is None:
            self._writer = self.node.client(self._project)
            self._writer.send("MULTI")
            for day in range(10):
                self._writer.send("SETBIT", f"day:{day}", 2**27 - 1, 1)
            self._writer.send("EXEC")

    def complaints(self) -> list[str]:
        try:
            self.node.call("FLUSHALL", project=self._project, timeout_s=10)
        except (OSError, ReplyError) as error:
            return [f"the writer's FLUSHALL failed: {error}"]
        return []

    def end(self) -> None:
        if self._writer is not None:
            self._writer.close()
        for node in self.cluster.nodes:
            assert node.disk is not None
            node.disk.heal()


ALL = (HungSync, ClientCut, Stalls, LossyNode, CutLink, DeadDns, UnreadStderr, ExpandingWrite)
