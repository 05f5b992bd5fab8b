"""Where the shards of a cluster with `replicas` are, and whether that is where they should be
(docs/placement.md). What nodes say of their own replicas counts; the plan has to agree with it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from harness.server import Server, Shards

ZONES = 3
VOTING = ("leader", "follower", "candidate")

Views = Mapping[int, Shards]  # {node: what it tells of the shards}


def zone_of(node: int) -> str:
    return f"zone-{(node - 1) % ZONES + 1}"


@dataclass
class Place:
    """A member in the plan."""

    state: str
    shards: set[int]  # it is to vote in these ...
    votes: set[int]  # ... and does in these


@dataclass
class Plan:
    replicas: int
    waits: str
    places: dict[int, Place]
    moves: list[dict[str, Any]]


def _fields(reply: Mapping[bytes, Any]) -> dict[str, Any]:
    return {
        name.decode(): value.decode() if isinstance(value, bytes) else value
        for name, value in reply.items()
    }


def plan_of(node: Server) -> Plan:
    plan = _fields(node.call("CLUSTER", "PLAN", protocol=3))
    places = {
        each["id"]: Place(each["state"], set(each["shards"]), set(each["votes"]))
        for each in map(_fields, plan["nodes"])
    }
    return Plan(plan["replicas"], plan["waits"], places, [_fields(each) for each in plan["moves"]])


def _role(view: Shards, shard: int) -> str:
    """A node may not have heard of the split that made it."""
    return str(view[shard]["role"]) if shard in view else "none"


def voters_of(views: Views, shard: int) -> set[int]:
    return {node for node, view in views.items() if _role(view, shard) in VOTING}


def holders_of(views: Views, shard: int) -> set[int]:
    """With those that have no vote, as most have in shard 0."""
    return {node for node, view in views.items() if _role(view, shard) != "none"}


def why_moving(plan: Plan, members: Collection[int], replicas: int) -> str | None:
    """None when the plan knows these members, all of them up, and has nothing to do."""
    if plan.waits:
        return plan.waits
    if plan.replicas != replicas:
        return f"replicas = {plan.replicas} is in force instead of {replicas}"
    states = {node: place.state for node, place in plan.places.items()}
    if states != dict.fromkeys(members, "up"):
        return f"the members are {states}"
    return f"{len(plan.moves)} moves, first {plan.moves[0]}" if plan.moves else None


def why_misplaced(
    views: Views, plan: Plan, zones: Mapping[int, str], shard: int, replicas: int
) -> str | None:
    """None when the shard has its voters, in as many zones as can be, and nobody else has it."""
    wanted = min(replicas, len(views))
    voters, holders = voters_of(views, shard), holders_of(views, shard)
    planned = {node for node, place in plan.places.items() if shard in place.shards}
    counts = {view[shard]["voters"] for view in views.values()}
    if len(voters) != wanted or voters != planned:
        return f"nodes {sorted(voters)} vote; the plan has {sorted(planned)}, wanted are {wanted}"
    if counts != {wanted}:
        return f"{sorted(counts)} voters instead of {wanted}"
    if holders != (set(views) if shard == 0 else voters):
        return f"nodes {sorted(holders)} have it, and {sorted(voters)} vote"
    used = {zones[node] for node in voters}
    if len(used) < min(wanted, len(set(zones.values()))):
        return f"nodes {sorted(voters)} are in {sorted(used)} only"
    return None


def why_behind(views: Views, shard: int) -> str | None:
    """None when those who have the shard have applied all that is committed."""
    holders = holders_of(views, shard)
    indexes = {views[node][shard][name] for node in holders for name in ("commit", "applied")}
    return None if len(indexes) == 1 else f"commit and applied indexes are {sorted(indexes)}"


def beyond_repair(plan: Plan, lost: Collection[int], n_shards: int) -> list[int]:
    """Shards that may have no majority without the lost nodes, as when one met them in the middle
    of a move. Nothing is promised of them, and of none when shard 0 is such a one."""

    def may_lack_majority(shard: int) -> bool:
        gone = [plan.places[node] for node in lost]
        return 2 * sum(shard in place.shards | place.votes for place in gone) >= plan.replicas

    return [shard for shard in range(n_shards) if may_lack_majority(0) or may_lack_majority(shard)]


def why_unrepaired(views: Views, plan: Plan, shard: int) -> str | None:
    """None when the nodes that are left, which `views` are of, have made up for the others."""
    takers = [node for node in views if plan.places[node].state != "draining"]
    voters = voters_of(views, shard)
    if len(voters) < min(plan.replicas, len(takers)):
        return f"of the nodes that are left {sorted(voters)} vote"
    missed = [node for node, at in plan.places.items() if node not in views and shard in at.votes]
    if missed and len(takers) >= plan.replicas:
        return f"the lost nodes {missed} vote still"
    return None
