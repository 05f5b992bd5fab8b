"""The leader dies or leaves under load: nothing acknowledged is lost, and the pause is short."""

import statistics
import time

from harness.case import ClusterTest, big, gate_asan, quick, sanitizer
from harness.cluster import Options
from harness.load import Load
from harness.resp import project_in_shard, shard_of

# What the project promises, and what a test on a busy machine may insist on.
RECOVERY_TARGET_S = 1.5
MEDIAN_TARGET_S = 0.8
RECOVERY_LIMIT_S = 15.0


def milliseconds(seconds):
    return f"{seconds * 1000:.0f} ms"


class FailoverTest(ClusterTest):
    @quick
    @sanitizer
    def test_kill_leader_once(self):
        self._kill_leaders(kills=1)

    @big
    def test_kill_leader_twenty_times(self):
        pauses = self._kill_leaders(kills=20)
        late = [pause for pause in pauses if pause >= RECOVERY_TARGET_S]
        self.report(f"pauses: {' '.join(milliseconds(pause) for pause in sorted(pauses))}")
        self.report(
            f"median {milliseconds(statistics.median(pauses))} (target {milliseconds(MEDIAN_TARGET_S)}), "
            f"longest {milliseconds(max(pauses))} (target {milliseconds(RECOVERY_TARGET_S)}), "
            f"{len(late)} above the target"
        )
        self.assertLess(statistics.median(pauses), 2 * MEDIAN_TARGET_S)
        self.assertLess(max(pauses), RECOVERY_LIMIT_S * Options.slowdown())

    def _kill_leaders(self, kills):
        """kill -9 of the node that leads most, under load on every shard through all nodes. The pause
        is that of the slowest shard among those it led."""
        cluster = self.start_cluster()
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        pauses = []
        with Load(cluster.nodes, projects, writers_per_project=2, pause_s=0.002) as load:
            for _ in range(kills):
                load.wait_for_writes(20, timeout_s=60 * Options.slowdown())
                victim = max(cluster.nodes, key=lambda node: len(node.led_shards()))
                led = victim.led_shards()
                moment = time.monotonic()
                victim.kill()
                load.wait_for_writes(10, timeout_s=60 * Options.slowdown())
                hit = [project for project in projects if shard_of(project, 8) in led]
                pauses.append(load.recovery_s(moment, hit))
                victim.start()
                cluster.wait_ready()
        self.report(f"{load.total()} writes acknowledged, {len(load.errors())} errors in {kills} kills")
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [], f"acknowledged writes lost, read through {node}")
        return pauses

    def test_clients_of_a_surviving_node_see_a_pause_not_an_error(self):
        """kill -9 of the leader: a write that was forwarded to it is settled and retried."""
        cluster = self.start_cluster(shards=1)
        unknown = []
        for _ in range(5):
            victim = cluster.leader_of()
            with Load(cluster.others(victim), ["default"], writers_per_project=8) as load:
                load.wait_for_writes(20)
                victim.kill()
                load.wait_for_writes(20)
            unknown += load.errors()
            self.assertEqual(load.lost(cluster.others(victim)[0]), [])
            victim.start()
            cluster.wait_ready()
        self.report(f"{len(unknown)} errors through surviving nodes in 5 kills: {unknown[:3]}")
        self.assertEqual([error for error in unknown if not error[2].startswith("UNCERTAIN")], [])

    @gate_asan
    @sanitizer
    def test_sigterm_of_the_leader_fails_no_operation(self):
        """Clients of the other nodes see no error and a short pause when a leader is stopped."""
        cluster = self.start_cluster(shards=1)
        rounds = 1 if Options.sanitizer() else 5
        pauses = []
        for _ in range(rounds):
            victim = cluster.leader_of()
            with Load(cluster.others(victim), ["default"], writers_per_project=8) as load:
                load.wait_for_writes(20)
                moment = time.monotonic()
                victim.stop()
                load.wait_for_writes(20)
            self.assertEqual(load.errors(), [])
            pauses.append(load.longest_write_s(since=moment))
            for node in cluster.others(victim):
                self.assertEqual(load.lost(node), [])
            victim.start()
            cluster.wait_ready()
        self.report(f"longest write around SIGTERM: {' '.join(map(milliseconds, pauses))}")
        if Options.big:  # tests/sim/scenarios/leaders.c bounds the pause on simulated time.
            self.assertLess(max(pauses), RECOVERY_LIMIT_S * Options.slowdown())

    def test_rolling_restart_under_load(self):
        """SIGTERM and start of each node in turn, with load on all shards through the others."""
        cluster = self.start_cluster()
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        for node in cluster.nodes:
            with Load(cluster.others(node), projects, writers_per_project=1, pause_s=0.002) as load:
                load.wait_for_writes(20)
                node.stop()
                load.wait_for_writes(20)
                node.start()
                cluster.wait_ready()
                load.wait_for_writes(20)
            self.assertEqual(load.errors(), [])
            for other in cluster.nodes:
                self.assertEqual(load.lost(other), [])
