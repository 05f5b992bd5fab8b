"""Nodes, each on a host of its own with a disk and a wall clock."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from typing import Any

from harness import layout, net, splits
from harness.disk import ChaosDisk
from harness.log_reader import LogReader
from harness.names import NameServers
from harness.pauses import pause_while_busy
from harness.resp import Client, ReplyError
from harness.server import Server, Shards, end_with_parent, why_behind, why_without_leader
from harness.walls import environment as clock_environment, write as write_clock

PORTS = (7101, 7201, 7301)  # of each host: for clients, for nodes, for HTTP
STOP_TIMEOUT_S = 40


def host_name(number: int) -> str:
    return f"n{number}.chaos.test"


class Node(Server):
    def __init__(self, cluster: Cluster, number: int) -> None:
        self.name = f"n{number}"
        folder = os.path.join(cluster.directory, self.name)
        base = cluster.base_port + 10 * number
        ports = PORTS if cluster.network.simulated else (base, base + 1, base + 2)
        super().__init__(number, folder, cluster.network.host(number), ports)
        self.cluster = cluster
        self.log_path = os.path.join(cluster.directory, f"{self.name}.log")
        self.clock_path = os.path.join(folder, "wall-clock")
        self.disk: ChaosDisk | None = None  # None: the data lies in an ordinary folder
        self.log_reader: LogReader | None = None  # None: it writes to the log file itself
        self.home = folder  # the data directory is in here
        self.binary = cluster.binary
        self.pids: list[int] = []
        self.paused = False
        self.excuses: list[str] = []  # why it may end by itself now: faults overlap
        self.incarnations = 0  # data directories that were thrown away
        self.losses = 0  # faults that keep it down, whatever others do to it
        if cluster.replicas:
            self.settings["zone"] = layout.zone_of(number)
        self.set_clock("+0")

    @property
    def zone(self) -> str:
        return str(self.settings["zone"])

    @property
    def advertised_host(self) -> str:
        return host_name(self.id) if self.cluster.names else str(self.host)

    def excuse_no_more(self, reason: str) -> None:
        if reason in self.excuses:
            self.excuses.remove(reason)

    # --- files ---------------------------------------------------------------------------------

    @property
    def data(self) -> str:
        return os.path.join(self.home, f"data-{self.incarnations}" if self.incarnations else "data")

    def write_config(self) -> None:
        settings = {"cluster": "chaos", "data_dir": self.data, "insecure_listen": "yes"}
        if self.cluster.names:
            settings["listen"] = f"{self.host}:{self.port}"
            settings["peer_listen"] = f"{self.host}:{self.peer_port}"
        self.write_settings(
            {**settings, **self.cluster.settings, **self.settings}, self.cluster.nodes
        )

    def last_words(self) -> str:
        lines = [line for line in self.log().splitlines() if line.strip()]
        return lines[-1] if lines else "(no log)"

    def provoke_log_line(self) -> None:
        self.reload()

    def lose_disk(self) -> None:
        """The node, which is not running, has an empty disk from here on."""
        old = self.data
        self.incarnations += 1
        self.write_config()
        if self.disk is not None:
            shutil.rmtree(old, ignore_errors=True)

    # --- the process ---------------------------------------------------------------------------

    def _in_child(self) -> None:
        end_with_parent()
        self.cluster.use_name_servers()
        if isinstance(self.cluster.network, net.Network):
            net.enter_namespace(self.cluster.network.node_namespace(self.id))

    def start(self) -> None:
        """Must be called on the first thread: a child ends with the thread that made it."""
        if self.is_running() or self.losses:
            return
        self.paused = False
        with open(self.log_path, "ab") as log:
            log.write(f"--- chaos: start at {time.monotonic_ns()}\n".encode())
        environment = clock_environment(self.clock_path) if self.cluster.clocks else {}
        # Ctrl-C is for the harness.
        stderr = self.log_reader.pipe if self.log_reader else None
        self.run(self.binary, environment, self._in_child, start_new_session=True, stderr=stderr)
        assert self.process is not None
        self.pids.append(self.process.pid)

    def pause(self) -> None:
        if self.is_running():
            super().pause()
            self.paused = True

    def pause_while_busy(self) -> bool:
        """Returns false if the node could only be paused between two iterations of its loop."""
        if self.process is None or not self.is_running() or self.paused:
            return False
        self.paused = True
        return pause_while_busy(self.process)

    def resume(self) -> None:
        if self.paused and self.is_running():
            super().resume()
        self.paused = False

    def _forget_process(self) -> None:
        self.process = None
        self.paused = False

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self._forget_process()

    def ask_to_stop(self) -> None:
        if self.is_running():
            self.resume()
            self.send_signal(signal.SIGTERM)

    def reload(self) -> None:
        """Reads its node lines again."""
        if self.is_running():
            self.send_signal(signal.SIGHUP)

    def wait_stopped(self, timeout_s: float = STOP_TIMEOUT_S) -> str | None:
        """What is wrong with how it stopped, or None."""
        if self.process is None:
            return None
        try:
            status = self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self.kill()
            return f"{self.name} did not stop within {timeout_s} s of SIGTERM"
        self._forget_process()
        return f"{self.name} ended with status {status} on SIGTERM" if status != 0 else None

    def ended_by_itself(self) -> int | None:
        """The exit status of a process that nobody ended; None when there is none."""
        status = self.process.poll() if self.process is not None else None
        if status is not None:
            self._forget_process()
        return status

    # --- clock ---------------------------------------------------------------------------------

    def set_clock(self, text: str) -> None:
        write_clock(self.clock_path, text)

    def forget_clock_files(self) -> None:
        """What libfaketime leaves behind of processes that were killed."""
        for pid in self.pids:
            for path in (f"/dev/shm/faketime_shm_{pid}", f"/dev/shm/sem.faketime_sem_{pid}"):
                if os.path.exists(path):
                    os.unlink(path)

    # --- what it says --------------------------------------------------------------------------

    def client(self, project: str | None = None, **options: Any) -> Client:
        defaults = {"timeout_s": 2, "credentials": self.cluster.credentials}
        return super().client(project, **{**defaults, **options})


class Cluster:
    """The nodes of a run; those that are members, or are to be."""

    def __init__(
        self,
        directory: str,
        network: net.Network | net.Loopback,
        n_nodes: int,
        binary: str,
        settings: dict[str, Any],
    ) -> None:
        self.directory = directory
        self.network = network
        self.binary = binary
        self.settings = settings
        self.n_founded = int(settings["shards"])
        self.n_shards = self.n_founded  # with those from splits, as far as nodes were heard to tell
        self.replicas = int(settings.get("replicas", 0))  # 0: every node has every shard
        self.clocks = False
        self.names: NameServers | None = None  # None: the nodes know each other by address
        self.credentials: tuple[str, str] | None = None
        self.can_split = False  # all releases of the run know splits
        self.base_port = 20000 + os.getpid() % 1000 * 10
        self.nodes = [Node(self, number) for number in range(1, n_nodes + 1)]

    def write_configs(self) -> None:
        for node in self.nodes:
            node.write_config()

    def add_name_servers(self) -> None:
        """This process must be in the clients' network."""
        assert isinstance(self.network, net.Network)
        numbers = range(1, len(self.nodes) + 2)  # One more node may join.
        hosts = {host_name(number): self.network.host(number) for number in numbers}
        self.names = NameServers(self.directory, self.network.add_name_server_hosts(), hosts)

    def use_name_servers(self) -> None:
        """Runs in a child before its program starts."""
        if self.names:
            self.names.use()

    def project_of_each_shard(self, prefix: str) -> list[str]:
        known = splits.splits_at(self.nodes[0]) if self.can_split else []
        owners = splits.owners_of(self.n_founded, known)
        return [splits.project_in(owners, shard, prefix) for shard in sorted(set(owners))]

    def node(self, number: int) -> Node:
        return next(node for node in self.nodes if node.id == number)

    def others(self, *excluded: Node) -> list[Node]:
        return [node for node in self.nodes if node not in excluded]

    def read_replicas(self) -> list[Node]:
        return [node for node in self.nodes if node.settings.get("role") == "reader"]

    def shards_led_by(self, node: Node) -> list[int]:
        """Asks another node, because this one may be unable to answer."""
        view = self.others(node)[-1].shards()
        return [number for number, shard in view.items() if shard["leader"] == node.id]

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.is_running()]

    def start(self) -> None:
        for node in self.nodes:
            node.start()

    def why_unhealthy(self) -> str | None:
        """None when all nodes are up, agree on the leader of each shard, and those vote who are
        to: all, or with `replicas` so many, and nothing is left to move."""
        views: dict[int, Shards] = {}
        for node in self.nodes:
            if not node.is_running():
                return f"{node.name} is down"
            try:
                views[node.id] = node.shards()
            except (OSError, ReplyError, ValueError) as error:
                return f"{node.name} does not answer: {error}"
            if self.can_split and (why := splits.why_open(node)):
                return f"{node.name}: {why}"
        if why := self._why_uneven(views):
            return why
        why_not_placed = self._why_misplaced if self.replicas else self._why_without_votes
        return why_without_leader(views, self.n_shards) or why_not_placed(views)

    def _why_uneven(self, views: dict[int, Shards]) -> str | None:
        """Learns of new shards. None when all these nodes know of all."""
        self.n_shards = max([self.n_shards, *map(len, views.values())])
        behind = [node for node, view in views.items() if len(view) != self.n_shards]
        return f"nodes {behind} do not tell of all shards yet" if behind else None

    def _why_misplaced(self, views: dict[int, Shards]) -> str | None:
        for node in self.nodes:
            try:
                plan = layout.plan_of(node)
            except (OSError, ReplyError) as error:
                return f"{node.name} tells no plan: {error}"
            if why := layout.why_moving(plan, views.keys(), self.replicas):
                return f"the plan of {node.name}: {why}"
        zones = {node.id: node.zone for node in self.nodes}
        return self._first(lambda k: layout.why_misplaced(views, plan, zones, k, self.replicas))

    def _first(self, why_not: Callable[[int], str | None]) -> str | None:
        """What is wrong with the first shard with which something is."""
        whys = ((shard, why_not(shard)) for shard in range(self.n_shards))
        return next((f"shard {shard}: {why}" for shard, why in whys if why), None)

    def _why_without_votes(self, views: dict[int, Shards]) -> str | None:
        voting = [node.id for node in self.others(*self.read_replicas())]
        for shard in range(self.n_shards):
            voters = {view[shard]["voters"] for view in views.values()}
            if voters != {len(voting)}:
                return f"shard {shard}: {sorted(voters)} voters instead of {len(voting)}"
            standbys = [id for id in voting if views[id][shard]["role"] == "standby"]
            if standbys:
                return f"shard {shard}: nodes {standbys} have no vote yet"
        return None

    def why_behind(self) -> str | None:
        """None when all replicas have applied all that is committed."""
        views = self.views()
        if self.replicas:
            return self.why_unhealthy() or self._first(lambda k: layout.why_behind(views, k))
        return why_behind(list(views.values()), self.n_shards)

    def views(self) -> dict[int, Shards]:
        """What the nodes tell that no fault keeps down."""
        return {node.id: node.shards() for node in self.nodes if not node.losses}

    def holders(self) -> dict[int, list[Node]]:
        """The nodes that have each shard."""
        if not self.replicas:
            return dict.fromkeys(range(self.n_shards), self.nodes)
        views = self.views()
        return {
            shard: [self.node(number) for number in sorted(layout.holders_of(views, shard))]
            for shard in range(self.n_shards)
        }

    def repairs(self) -> tuple[str | None, list[int]]:
        """(None when the others have made up for the lost nodes, shards for which they may not be
        able to)."""
        views = self.views()
        lost = [node.id for node in self.nodes if node.losses]
        if not views:
            return None, list(range(self.n_shards))
        uneven = self._why_uneven(views)
        plan = layout.plan_of(self.node(min(views)))
        stuck = layout.beyond_repair(plan, lost, self.n_shards)
        if uneven and not stuck:
            return uneven, stuck
        known = min(map(len, views.values()))  # a split that is stuck stays unknown to some
        why = self._first(
            lambda k: None if k in stuck or k >= known else layout.why_unrepaired(views, plan, k)
        )
        return why, stuck
