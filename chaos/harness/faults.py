"""The faults. Each is drawn by the schedule (schedule.py) as numbers only; which nodes it meets is
decided when it begins, since "the leader" is known only then.

A fault that others may overlap has begin() and end(), perhaps steps in between. One that needs the
cluster for itself, such as the replacement of a node, has perform(). One that lingers ends
when all others of its round have, since it waits for something that they may prevent. A fault tells
of a broken promise by run.problem()."""

import os
import random
import time
from collections.abc import Callable

from harness import bitrot, corruption, defects, layout, progress, rewind, splits
from harness.disk import SURVIVE_DRAWN, SURVIVE_NONE
from harness.hosts import Node
from harness.resp import ReplyError
from harness.verdict import NotYet

REPLACE_TIMEOUT_S = 120
SHARDS_MAX = 32  # by splits: each takes probes, and memory of every node


class Fault:
    kind = None
    exclusive = False
    is_in_mix = True  # otherwise it runs only if --faults names it
    precedes_load = False  # it undoes writes, which the workloads' histories must not contain
    lingers = 0  # else its turn among those that do
    seconds = (2.0, 8.0)  # shortest and longest
    needs = ()  # of "network", "disk", "clock", "places", "splits", "scrub", "names", "log-reader", "caller"

    def __init__(self, run, spec):
        self.run = run
        self.cluster = run.cluster
        self.network = run.cluster.network
        self.spec = spec
        self.pick = spec["pick"]
        self.random = random.Random(spec["pick"])
        self.nodes = []
        self.details = {}

    def targets(self):
        return ",".join(node.name for node in self.nodes) or "all"

    # --- choosing ------------------------------------------------------------------------------

    def any_node(self):
        return self.cluster.nodes[self.pick % len(self.cluster.nodes)]

    def leader(self):
        """The leader of the shard that the schedule picked, and the shards that it leads."""
        shard = self.pick % self.cluster.n_shards
        number = self.run.watch.leader_of(shard)
        node = self.cluster.node(number) if number else self.any_node()
        self.details["shards"] = self.run.watch.led_by(node.id)
        return node

    def follower(self):
        others = self.voters_among(self.cluster.others(self.leader()))
        self.details.pop("shards", None)
        return others[self.pick // 7 % len(others)]

    def voters_among(self, nodes: list[Node]) -> list[Node]:
        """Of the shard that the schedule picked; all of them when none is known to be one."""
        if not self.cluster.replicas:
            return nodes
        voters = self.run.watch.voters_of(self.pick % self.cluster.n_shards)
        return [node for node in nodes if node.id in voters] or nodes

    def voter(self) -> Node:
        """A node that has something to lose."""
        return self.random.choice(self.voters_among(self.cluster.nodes))

    def some(self, n):
        return self.random.sample(self.cluster.nodes, n)

    def majority_size(self):
        return len(self.cluster.nodes) // 2 + 1

    # --- life ----------------------------------------------------------------------------------

    def begin(self):
        raise NotImplementedError

    def steps(self):
        """[(seconds after the beginning, function)]"""
        return []

    def end(self):
        pass


# --- processes ------------------------------------------------------------------------------------


class KillLeader(Fault):
    kind = "kill-leader"
    seconds = (0.5, 5.0)

    def choose(self):
        return [self.leader()]

    def begin(self):
        self.nodes = self.choose()
        for node in self.nodes:
            node.kill()

    def end(self):
        for node in self.nodes:
            node.start()


class KillFollower(KillLeader):
    kind = "kill-follower"

    def choose(self):
        return [self.follower()]


class KillMajority(KillLeader):
    kind = "kill-majority"

    def choose(self):
        return self.some(self.majority_size())


class KillAll(KillLeader):
    kind = "kill-all"
    seconds = (0.5, 3.0)

    def choose(self):
        return list(self.cluster.nodes)


class Pause(Fault):
    """SIGSTOP; long pauses are rarer than short ones."""

    kind = "pause"
    seconds = (0.1, 30.0)

    def begin(self):
        self.nodes = [self.leader() if self.pick % 3 else self.any_node()]
        for node in self.nodes:
            if node.pause_while_busy():
                self.run.say(f"{node.name} is paused in the middle of its work")

    def end(self):
        for node in self.nodes:
            node.resume()


class Restart(Fault):
    """SIGTERM, and started again when it has stopped."""

    kind = "restart"
    seconds = (1.0, 5.0)

    def begin(self):
        self.nodes = [self.any_node()]
        self.process = self.nodes[0].process
        self.nodes[0].excuses.append(self.kind)
        self.nodes[0].ask_to_stop()

    def end(self):
        node = self.nodes[0]
        node.excuse_no_more(self.kind)
        # Another fault may have killed it and started it again meanwhile.
        if node.process is self.process:
            node.resume()
            complaint = node.wait_stopped()
            if complaint:
                self.run.note(complaint)
        node.start()


# --- network --------------------------------------------------------------------------------------


def both_ways(some, others):
    return {(a.id, b.id) for a in some for b in others} | {
        (b.id, a.id) for a in some for b in others
    }


class Cut(Fault):
    """Base of the partitions: paths that are cut while it lasts."""

    needs = ("network",)
    seconds = (1.0, 12.0)

    def paths(self):
        raise NotImplementedError

    def begin(self):
        self.cuts = self.paths()
        self.network.add_cuts(self.cuts)

    def end(self):
        self.network.remove_cuts(self.cuts)


class Partition(Cut):
    """A minority and a majority."""

    kind = "partition"

    def paths(self):
        self.nodes = self.some(len(self.cluster.nodes) - self.majority_size())
        return both_ways(self.nodes, self.cluster.others(*self.nodes))


class IsolateLeader(Cut):
    kind = "isolate-leader"

    def paths(self):
        self.nodes = [self.leader()]
        return both_ways(self.nodes, self.cluster.others(*self.nodes))


class OneWay(Cut):
    """Messages go from a node to the others, or from them to it, and nothing comes back."""

    kind = "one-way"

    def paths(self):
        node = self.leader() if self.pick % 2 else self.any_node()
        self.nodes = [node]
        others = self.cluster.others(node)
        inwards = self.pick // 2 % 2
        self.details["direction"] = "in" if inwards else "out"
        return {(o.id, node.id) if inwards else (node.id, o.id) for o in others}


class Bridge(Cut):
    """Two sides that do not see each other, and one node that sees both."""

    kind = "bridge"

    def paths(self):
        order = self.some(len(self.cluster.nodes))
        self.nodes = order[:1]
        half = (len(order) - 1) // 2
        return both_ways(order[1 : 1 + half], order[1 + half :])


class Flapping(Cut):
    """A node is cut off and joined again, many times."""

    kind = "flapping"
    seconds = (3.0, 12.0)

    def paths(self):
        self.nodes = [self.leader() if self.pick % 2 else self.any_node()]
        return both_ways(self.nodes, self.cluster.others(*self.nodes))

    def steps(self):
        moment, cut, found = 0.0, True, []
        while True:
            moment += self.random.uniform(0.05, 1.2)
            if moment >= self.spec["seconds"]:
                return found
            cut = not cut
            change = self.network.add_cuts if cut else self.network.remove_cuts
            found.append((moment, lambda change=change: change(self.cuts)))


class Loss(Fault):
    """Packets between nodes are lost, at one node or at all."""

    kind = "loss"
    needs = ("network",)
    seconds = (3.0, 15.0)

    def begin(self):
        self.nodes = list(self.cluster.nodes) if self.pick % 2 else [self.any_node()]
        thousandths = self.random.choice([20, 50, 100, 200, 400])
        self.details["lost_of_1000"] = thousandths
        for node in self.nodes:
            self.network.set_loss(node.id, thousandths)

    def end(self):
        for node in self.nodes:
            self.network.set_loss(node.id, 0)


class SlowLink(Fault):
    """A node's link to the others has a delay that varies, and a bandwidth."""

    kind = "slow-link"
    needs = ("network",)
    seconds = (3.0, 15.0)

    def begin(self):
        self.nodes = [self.any_node()]
        delay_ms = self.random.choice([5, 20, 80, 200])
        jitter_ms = self.random.choice([0, delay_ms // 2, delay_ms])
        rate_kbit = self.random.choice([0, 0, 50_000, 5_000])
        self.details.update(delay_ms=delay_ms, jitter_ms=jitter_ms, rate_kbit=rate_kbit)
        self.network.slow_down(self.nodes[0].id, delay_ms, jitter_ms, rate_kbit)

    def end(self):
        self.network.speed_up(self.nodes[0].id)


class StaleLeader(Cut):
    """A leader and the read replica lose their connections to the others, which return one by one.

    The resets start an election long before the leader steps down, and discard its queued
    heartbeats. A follower in the new term can therefore receive a read probe first."""

    kind = "stale-leader"
    is_in_mix = False
    seconds = (4.5, 5.0)

    def paths(self) -> set[tuple[int, int]]:
        self.nodes = [self.leader(), *self.cluster.read_replicas()]
        return both_ways(self.nodes, self.cluster.others(*self.nodes))

    def begin(self) -> None:
        self.network.resetting.update(node.id for node in self.cluster.nodes)
        super().begin()

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        return [(3.0, self._reconnect_followers)]

    def _reconnect_followers(self) -> None:
        successor = self.run.watch.leader_of(self.pick % self.cluster.n_shards)
        self.network.remove_cuts({path for path in self.cuts if successor not in path})


class LateMessages(Fault):
    """A leader is paused and replaced. It resumes just before delayed messages of its term arrive."""

    kind = "late-messages"
    is_in_mix = False
    needs = ("network",)
    seconds = (4.0, 4.5)
    DELAY_S = 3

    def begin(self) -> None:
        self.nodes = [self.leader()]
        self.network.slow_down(self.nodes[0].id, self.DELAY_S * 1000, 0, 0)
        self.nodes[0].pause()

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        return [(self.DELAY_S, lambda: self.nodes[0].resume())]

    def end(self) -> None:
        self.network.speed_up(self.nodes[0].id)


# --- clocks ---------------------------------------------------------------------------------------


class ClockStep(Fault):
    """A node's wall clock jumps, forwards or backwards, and later back. Not its monotonic clock."""

    kind = "clock-step"
    needs = ("clock",)
    seconds = (2.0, 10.0)

    def begin(self):
        self.nodes = [self.leader() if self.pick % 2 else self.any_node()]
        step_s = self.random.choice([-86400, -3600, -60, -1, 1, 60, 3600, 86400])
        self.details["step_s"] = step_s
        self.nodes[0].set_clock(f"{step_s:+d}")

    def end(self):
        self.nodes[0].set_clock("+0")


class ClockSkew(Fault):
    """A node's wall clock runs too fast or too slow."""

    kind = "clock-skew"
    needs = ("clock",)
    seconds = (3.0, 15.0)

    def begin(self):
        self.nodes = [self.any_node()]
        speed = self.random.choice([0.5, 0.9, 0.99, 1.01, 1.1, 2.0])
        self.details["speed"] = speed
        self.nodes[0].set_clock(f"+0 x{speed}")

    def end(self):
        self.nodes[0].set_clock("+0")


# --- disks ----------------------------------------------------------------------------------------


class DiskFault(Fault):
    """Base of what a disk does to a node that runs. A node may give up over it; it is started again
    when the disk is well, after a power loss of its machine: nobody knows what a failed disk has."""

    needs = ("disk",)

    def harm(self, node):
        raise NotImplementedError

    def begin(self):
        self.nodes = [self.leader() if self.pick % 2 else self.any_node()]
        for node in self.nodes:
            node.excuses.append(self.kind)
            self.harm(node)

    def end(self):
        for node in self.nodes:
            node.disk.heal()
            node.excuse_no_more(self.kind)
            if not node.is_running():
                self.details.update(node.disk.unplug(self.pick, SURVIVE_DRAWN))
                node.start()


class DiskFull(DiskFault):
    kind = "disk-full"

    def harm(self, node):
        left = self.random.choice([0, 100_000, 900_000, 3_000_000])
        self.details["left_bytes"] = left
        node.disk.command("full", left)


class DiskReadOnly(DiskFault):
    kind = "disk-readonly"

    def harm(self, node):
        node.disk.command("readonly")


class DiskFailingSync(DiskFault):
    """Syncs fail. The node is started again soon, as its unit does it, and reads from the page cache what
    never reached the disk; later the power of its machine fails."""

    kind = "disk-failsync"

    def harm(self, node):
        node.disk.command("failsync")

    def steps(self):
        return [(self.random.uniform(0.2, 0.6) * self.spec["seconds"], self._start_again)]

    def _start_again(self):
        for node in self.nodes:
            node.disk.heal()
            node.start()

    def end(self):
        for node in self.nodes:
            node.disk.heal()
            node.kill()
            node.excuse_no_more(self.kind)
            self.details.update(node.disk.unplug(self.pick, SURVIVE_NONE))
            node.start()


class DiskSlow(DiskFault):
    kind = "disk-slow"
    seconds = (3.0, 12.0)

    def harm(self, node):
        write_ms = self.random.choice([0, 0, 1, 5])
        sync_ms = self.random.choice([10, 50, 200, 800])
        self.details.update(write_ms=write_ms, sync_ms=sync_ms)
        node.disk.command("slow", write_ms, sync_ms)


class PowerLoss(Fault):
    """The machine of one node goes dark: what it had not synced is lost, or torn."""

    kind = "power-loss"
    needs = ("disk",)
    seconds = (0.5, 5.0)

    def choose(self):
        return [self.leader() if self.pick % 2 else self.any_node()]

    def begin(self):
        self.nodes = self.choose()
        for node in self.nodes:
            node.kill()
        survive = SURVIVE_NONE if self.pick % 3 == 0 else SURVIVE_DRAWN
        for node in self.nodes:
            told = node.disk.unplug(self.pick + node.id, survive)
            for key, value in told.items():
                self.details[key] = self.details.get(key, 0) + value

    def end(self):
        for node in self.nodes:
            node.start()


class PowerLossMajority(PowerLoss):
    kind = "power-loss-majority"

    def choose(self):
        return self.some(self.majority_size())


class PowerLossAll(PowerLoss):
    kind = "power-loss-all"
    seconds = (0.5, 2.0)

    def choose(self):
        return list(self.cluster.nodes)


# --- places of shards -----------------------------------------------------------------------------


class LoseNode(Fault):
    """A node is down until the others have made up for it by themselves."""

    kind = "lose-node"
    needs = ("places",)
    lingers = 1
    seconds = (6.0, 14.0)

    def choose(self) -> list[Node]:
        return [self.voter()]

    def begin(self) -> None:
        self.nodes = self.choose()
        for node in self.nodes:
            node.losses += 1
            node.kill()

    def _is_repaired(self) -> bool:
        why, self.details["beyond_repair"] = self.cluster.repairs()
        if why is not None:
            raise NotYet(why)
        return True

    def end(self) -> None:
        what = f"the others to make up for {self.targets()}"
        self.run.wait_until(self._is_repaired, what, REPLACE_TIMEOUT_S)
        for node in self.nodes:
            node.losses -= 1
            node.start()


class LoseZone(LoseNode):
    """The same with all nodes of a zone."""

    kind = "lose-zone"

    def choose(self) -> list[Node]:
        zone = self.any_node().zone
        return [node for node in self.cluster.nodes if node.zone == zone]


class Drain(Fault):
    """A node is drained, and taken back when it is empty or in the middle of that."""

    kind = "drain"
    needs = ("places",)
    lingers = 2  # lost nodes may be needed for a majority
    seconds = (2.0, 12.0)

    def begin(self) -> None:
        self.nodes = [self.voter()]
        # Always the same: of orders that two nodes took while cut off either may be the later one.
        self.teller = self.random.choice(self.cluster.others(*self.nodes))
        self._try("DRAIN")

    def _goes_all_the_way(self) -> bool:
        return bool(self.pick // 5 % 2)

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        if self._goes_all_the_way():
            return []
        return [(0.8 * self.spec["seconds"], lambda: self._try("ADD"))]

    def _order(self, order: str) -> None:
        self.teller.call("CLUSTER", order, self.nodes[0].id)

    def _try(self, order: str) -> None:
        """Other faults may be in the way."""
        try:
            self._order(order)
            self.details[order.lower()] = "OK"
        except (OSError, ReplyError) as error:
            self.details[order.lower()] = str(error)

    def _insist(self, order: str, is_drained: bool) -> None:
        """Until all nodes know of it: an order that was taken dies with the nodes that took it."""

        def is_known() -> bool:
            self._order(order)
            plans = [layout.plan_of(node) for node in self.cluster.nodes]
            states = [plan.places[self.nodes[0].id].state for plan in plans]
            return all((state == "draining") == is_drained for state in states)

        self.run.wait_until(is_known, f"CLUSTER {order} {self.nodes[0].id}", REPLACE_TIMEOUT_S)

    def _is_empty(self) -> bool:
        roles = [shard["role"] for shard in self.nodes[0].shards().values()]
        return roles[:1] == ["standby"] and set(roles[1:]) <= {"none"}

    def end(self) -> None:
        if self._goes_all_the_way():
            self._insist("DRAIN", True)
            self.run.wait_until(self._is_empty, f"{self.targets()} to be empty", REPLACE_TIMEOUT_S)
        self._insist("ADD", False)


# --- splits ---------------------------------------------------------------------------------------


class Split(Fault):
    """Shards are split and projects isolated, a few times while other faults go on."""

    kind = "split"
    needs = ("splits",)
    seconds = (1.0, 6.0)

    def begin(self) -> None:
        self.details["orders"] = []
        self._order()

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        return [(self.random.uniform(0, self.spec["seconds"]), self._order)]

    def _order(self) -> None:
        """Other faults may be in the way, and one that is not answered may happen all the same."""
        self.parent = self.random.randrange(self.cluster.n_shards)
        if self.cluster.n_shards >= SHARDS_MAX:
            return
        teller = self.random.choice(self.cluster.running() or self.cluster.nodes)
        words = ["SPLIT", str(self.parent)]
        try:
            with teller.client(timeout_s=1) as client:
                if self.random.random() < 0.3 and (projects := splits.projects_of(client)):
                    words = ["ISOLATE", self.random.choice(projects)]
                    self.parent = splits.shard_of(client, words[1])
                answer = client.call("CLUSTER", *words)
        except (OSError, ReplyError) as error:
            answer = error
        self.details["orders"].append(f"{' '.join(words)} at {teller.name}: {answer}")


class SplitKill(Split):
    """A split, and the leader of the parent or of shard 0 is killed in the middle of it."""

    kind = "split-kill"
    seconds = (0.5, 3.0)

    def begin(self) -> None:
        self.details["orders"] = []
        self._order()
        parent = self.parent if self.pick % 3 else 0
        self.run.pause(self.random.uniform(0, 0.4))
        leader = self.run.watch.leader_of(parent)
        self.nodes = [node for node in self.cluster.nodes if node.id == leader]
        for node in self.nodes:
            node.kill()

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        return []

    def end(self) -> None:
        for node in self.nodes:
            node.start()


# --- faults that need the cluster for themselves --------------------------------------------------


class Replace(Fault):
    """A node loses its disk, and comes back by the procedure of docs/runbook.md."""

    kind = "replace"
    exclusive = True

    def perform(self):
        node = self.any_node()
        self.nodes = [node]
        node.kill()
        self.replace(node)

    def replace(self, node):
        run = self.run
        others = self.cluster.others(node)
        told = {other: other.log().count("ready for the replace") for other in others}
        teller = others[self.pick // 3 % len(others)]
        run.wait_until(
            lambda: teller.call("CLUSTER", "REPLACE", str(node.id)) == "OK",
            f"CLUSTER REPLACE {node.id} through {teller.name}",
            REPLACE_TIMEOUT_S,
        )
        run.wait_until(
            lambda: all(
                other.log().count("ready for the replace") > told[other] for other in others
            ),
            f"the others to be ready for the replaced {node.name}",
            REPLACE_TIMEOUT_S,
        )
        node.lose_disk()
        node.start()
        run.wait_until(
            lambda: self.cluster.why_unhealthy() is None,
            f"the replaced {node.name} to have its shards again",
            REPLACE_TIMEOUT_S,
        )


class BitRot(Replace):
    """Bits of a stopped node's files flip. The node must refuse to start, or, where nothing of
    importance was hit, be right; a node that refuses is replaced."""

    needs = ("disk",)
    where = None

    def perform(self):
        node = self.voter() if self.cluster.replicas else self.any_node()
        self.nodes = [node]
        self.held = [shard for shard, nodes in self.cluster.holders().items() if node in nodes]
        node.ask_to_stop()
        complaint = node.wait_stopped()
        if complaint:
            self.run.problem(complaint)
        self.details["damage"] = self.damage(node.data)
        node.excuses.append(self.kind)
        refused = self.run.refuses_to_start(node)
        node.excuse_no_more(self.kind)
        self.details["outcome"] = "refused" if refused else "started"
        if refused:
            self.replace(node)

    def damage(self, data):
        raise NotImplementedError


class BitRotLog(BitRot):
    kind = "bitrot-log"

    def damage(self, data):
        return bitrot.flip_in_log(os.path.join(data, "log"), self.random)


class BitRotDatabase(BitRot):
    kind = "bitrot-db"

    def damage(self, data):
        return bitrot.flip_in_database(data, self.held, self.random)


class Rot(Fault):
    """One node's shard files are corrupted again and again, and the node must repair them itself."""

    kind = "rot"
    is_in_mix = False
    lingers = 3
    needs = ("scrub",)

    def begin(self) -> None:
        self.nodes = [self.leader() if self.pick % 2 else self.voter()]
        self._strike()

    def steps(self) -> list[tuple[float, Callable[[], None]]]:
        return [(half / 2, self._strike) for half in range(1, int(2 * self.spec["seconds"]))]

    def _strike(self) -> None:
        self.details["damage"] = corruption.strike(self.nodes[0].data, self.random)

    def _await_scrub(self) -> None:
        node, since = self.nodes[0], time.monotonic()
        self.run.wait_until(
            lambda: corruption.has_scrubbed(node, since),
            f"{node.name} to rebuild its corrupt replicas",
            REPLACE_TIMEOUT_S,
        )

    def end(self) -> None:
        """The first pass may have begun before the last strike."""
        self._await_scrub()
        self._await_scrub()


class Rolling(Fault):
    """All nodes are restarted one after the other, from the other binary when there is one."""

    kind = "rolling"
    exclusive = True

    def perform(self):
        binaries = self.run.binaries
        self.nodes = self.some(len(self.cluster.nodes))
        for node in self.nodes:
            node.ask_to_stop()
            complaint = node.wait_stopped()
            if complaint:
                self.run.problem(complaint)
            node.binary = binaries[(binaries.index(node.binary) + 1) % len(binaries)]
            node.start()
            self.run.wait_until(
                lambda: self.cluster.why_unhealthy() is None,
                f"a healthy cluster after the restart of {node.name}",
                REPLACE_TIMEOUT_S,
            )


class Membership(Fault):
    """A node joins and leaves again by the procedure of docs/operations.md; perhaps a leader dies while
    it does."""

    kind = "membership"
    exclusive = True

    def perform(self):
        node = self.run.make_joining_node()
        self.nodes = [node]
        self._reload()
        node.start()
        if self.pick % 2:
            self._kill_a_leader()
        self._order("ADD", node)
        self.run.wait_until(
            lambda: self.cluster.why_unhealthy() is None,
            f"{node.name} to have its shards",
            REPLACE_TIMEOUT_S,
        )
        self.run.pause(self.random.uniform(0, 2))
        # A node that is told to leave is healthy when all the others agree that it has gone.
        self._order("REMOVE", node)
        self.cluster.nodes.remove(node)
        self.run.wait_until(
            lambda: self.cluster.why_unhealthy() is None,
            f"{node.name} to be gone from all shards",
            REPLACE_TIMEOUT_S,
        )
        node.ask_to_stop()
        complaint = node.wait_stopped()
        if complaint:
            self.run.problem(complaint)
        self._reload()

    def _reload(self):
        for node in self.cluster.nodes:
            node.write_config()
            node.reload()

    def _kill_a_leader(self):
        """It comes back at once."""
        shard = self.pick % self.cluster.n_shards
        victim = self.cluster.node(self.run.watch.leader_of(shard) or 1)
        self.details["killed"] = victim.name
        victim.kill()
        victim.start()

    def _order(self, order, node):
        """Again and again: it is refused while a change is under way, or the nodes have not met, and
        what is done already is OK."""

        def is_done():
            teller = self.random.choice(self.cluster.others(node))
            return teller.call("CLUSTER", order, str(node.id)) == "OK"

        self.run.wait_until(is_done, f"CLUSTER {order} {node.id}", REPLACE_TIMEOUT_S)


class RestoreVm(Replace):
    """All nodes are restored from snapshots of their machines that were taken at different times."""

    kind = "restore-vm"
    is_in_mix = False
    precedes_load = True

    def perform(self) -> None:
        self.nodes = self.some(len(self.cluster.nodes))
        rewind.Rewind(self.run, self.random).perform(self.nodes, self.replace)


class Persistent(Fault):
    """A leader's host has a defect, during which the cluster must keep serving."""

    exclusive = True
    is_in_mix = False
    seconds = (25.0, 45.0)
    defect: type[defects.Defect]

    def perform(self) -> None:
        self.nodes = [self.leader()]
        defect = self.defect(self.cluster, self.nodes[0], self.pick % self.cluster.n_shards)
        for text in progress.check(defect, self.spec["seconds"], self.run.tick, self.details):
            self.run.problem(f"during {self.kind} of {self.targets()}: {text}")


def persistent(defect: type[defects.Defect]) -> type[Persistent]:
    fields = {"kind": defect.kind, "needs": (*defect.needs, "caller"), "__doc__": defect.__doc__}
    return type(defect.__name__, (Persistent,), {**fields, "defect": defect})


KINDS = {
    fault.kind: fault
    for fault in (
        *(KillLeader, KillFollower, KillMajority, KillAll, Pause, Restart),
        *(Partition, IsolateLeader, OneWay, Bridge, Flapping, Loss, SlowLink),
        *(StaleLeader, LateMessages),
        *(ClockStep, ClockSkew),
        *(DiskFull, DiskReadOnly, DiskSlow, DiskFailingSync),
        *(PowerLoss, PowerLossMajority, PowerLossAll),
        *(LoseNode, LoseZone, Drain),
        *(Split, SplitKill),
        *(Replace, BitRotLog, BitRotDatabase, Rot, Rolling, Membership, RestoreVm),
        *map(persistent, defects.ALL),
    )
}
