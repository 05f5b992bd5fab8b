"""What an operator does to the cluster, following the procedures of the manual."""

import contextlib
import glob
import shutil

from harness.cli import invoke_kv
from harness.fixtures.splits import fields, splits_of
from harness.wait import Hopeless, require, wait_for
from lifecycle import PATIENCE_S


def run_cli(nodes, *words):
    status, out, err = invoke_kv(nodes, *words, timeout_s=PATIENCE_S + 60)
    assert status == 0, f"{words}: {out} {err}"


def manage(cluster, *words):
    run_cli(cluster.running(), "cluster", *words, "--within", f"{PATIENCE_S}s")


def wait_while_up(cluster, condition, what):
    """Like wait_for(), but fails as soon as a node dies."""

    def holds():
        if dead := cluster.others(*cluster.running()):
            raise Hopeless(f"{dead} died")
        return condition()

    return wait_for(holds, what, PATIENCE_S, 0.3)


def settle(cluster):
    """Waits for all moves and splits, and returns {node: the shards that it votes in}."""

    def settled():
        plan = fields(cluster[1].call("CLUSTER", "PLAN"))
        require(plan["replicas"] == 3 and "split" not in plan, plan)
        require(not plan["moves"] and not plan["waits"], plan)
        return {cluster[node["id"]]: set(node["votes"]) for node in map(fields, plan["nodes"])}

    return wait_while_up(cluster, settled, "all moves and splits to end")


def wait_splits(cluster, n):
    wait_while_up(cluster, lambda: len(splits_of(cluster[1])) >= n, f"{n} splits")
    return settle(cluster)


@contextlib.contextmanager
def stopped(cluster, node, workload, crash=False):
    """Keeps the node down during the block, while the workload uses the other nodes."""
    workload.use_nodes(cluster.others(node))
    if crash:
        node.kill()
    else:
        node.stop(120)
    yield
    node.start()
    manage(cluster, "status", "--wait-healthy")
    cluster.wait_ready(PATIENCE_S)
    workload.use_nodes(cluster.nodes)


def finalize_upgrade(cluster):
    _, level, _, newest, *_ = cluster[1].call("CLUSTER", "LEVEL")
    assert level < newest, "the upgrade was finalized without the operator"
    run_cli(cluster.nodes, "cluster", "level", newest)
    cluster.wait_newest_level()


def add_node(cluster, workload):
    node = cluster.add_node()
    cluster.reload()
    node.start()
    manage(cluster, "add", node.id)
    workload.use_nodes(cluster.nodes)


def drain(cluster, node):
    def has_only_shard_0():
        files = glob.glob(f"{node.data}/shard-[1-9]*.db-[rv]*")
        roles = [shard["role"] for shard in node.shards().values()]
        return not files and roles[0] == "standby" and set(roles[1:]) == {"none"}

    cluster.others(node)[0].call("CLUSTER", "DRAIN", node.id)
    wait_while_up(cluster, has_only_shard_0, "the drain")


def replace_disk(cluster, node):
    """The node must be stopped."""
    shutil.rmtree(node.data)
    node.settings["join"] = "yes"
    node.write_config()
    manage(cluster, "replace", node.id)
