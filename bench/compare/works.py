"""What the contestants are asked to do, and by which names the figures know them."""

from dataclasses import dataclass

OWN = "invoke-kv"
AGAINST = "other build"
REDIS = "Redis"
VALKEY = "Valkey"
ETCD = "etcd"
BARE = "bare copies"
DISK = "disk"
OTHERS = "other programs"

KEYS = 100000
CALM_S = 600


@dataclass(frozen=True)
class Work:
    key: str
    title: str
    options: str  # of bench-load
    peers: tuple[str, ...] = ()  # who does it beside invoke-kv
    quick: bool = False  # --quick has it as well
    through_follower: bool = False
    at_half_rate: bool = False  # of what "set-50" reached

    @property
    def is_read(self) -> bool:
        return "--get" in self.options


PIPELINED = "--pipeline 16"
SET_50 = Work("set-50", "SET, 50 connections", "", (REDIS, VALKEY, ETCD, BARE), quick=True)

# In the order of a round: reads first, when nothing is left to do of any writes.
WORKS = (
    Work("get-50", "GET, 50 connections", "--get", (REDIS, BARE), quick=True),
    Work(
        "get-pipelined", "GET, 50, pipelines of 16", f"--get {PIPELINED}", (REDIS, BARE), quick=True
    ),
    Work("get-1", "GET, 1 connection", "--get --connections 1", (REDIS,)),
    Work("get-follower", "GET, 50, through a follower", "--get", through_follower=True),
    SET_50,
    Work("set-half", "SET, 50, at half that rate", "", quick=True, at_half_rate=True),
    Work("set-500", "SET, 500 connections", "--connections 500", (REDIS, VALKEY, BARE), quick=True),
    Work("set-pipelined", "SET, 50, pipelines of 16", PIPELINED, (REDIS, VALKEY, BARE), quick=True),
    Work("set-1", "SET, 1 connection", "--connections 1", (REDIS, BARE), quick=True),
    Work("set-follower", "SET, 50, through a follower", "", through_follower=True),
    Work("set-new", "SET of new keys, TTL, pipelined", f"{PIPELINED} --new --ttl 3600", quick=True),
)

# With --long, on a cluster of its own.
CALM = Work("set-calm", "SET at half the rate, 10 minutes", "", at_half_rate=True)


def title_of(key: str) -> str:
    return next(work.title for work in (*WORKS, CALM) if work.key == key)
