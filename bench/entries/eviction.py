"""A cache with the policy allkeys-lru.

    hits   the hit ratio for Zipf loads over --keys with room for a tenth, compared with Redis
    rate   SETs of new keys into a full cache of --capacity keys, and into one below its quota

Redis limits memory instead of data, so it runs first, and invoke-kv gets a quota for as many keys
as Redis has held. Both receive the same requests, of which the first third only warms the cache.
Redis records the time of use in whole seconds, which a fast load blurs, so exact LRU is shown too.
"""

import argparse
import functools
import itertools
import random
import statistics
from collections.abc import Iterator

from common import PROJECT, give_up, resp, run_parts, say, verdict
from compare import contestants
from entries.collections import port_of, rate_of

EXPONENTS = (0.8, 0.99, 1.2)
REQUESTS_PER_KEY = 9
BATCH = 100
KEY_BYTES = 10
VALUE = b"v" * 100
RATE_GOAL = 0.6


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--keys", type=int, default=200_000)
    parser.add_argument("--capacity", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=7)


def zipf_requests(exponent: float, n_keys: int) -> list[bytes]:
    generator = random.Random(1)
    keys = [b"%0*d" % (KEY_BYTES, n) for n in generator.sample(range(n_keys), n_keys)]
    weights = list(itertools.accumulate(rank**-exponent for rank in range(1, n_keys + 1)))
    return generator.choices(keys, cum_weights=weights, k=REQUESTS_PER_KEY * n_keys)


def store(client: resp.Client, keys: list[bytes]) -> None:
    for reply in client.pipeline([("SET", key, VALUE) for key in keys]):
        if reply != "OK":
            give_up(f"SET failed: {reply}")


def hit_percentage(client: resp.Client, requests: list[bytes]) -> float:
    misses = []
    client.call("FLUSHDB")
    for start in range(0, len(requests), BATCH):
        keys = requests[start : start + BATCH]
        missing = [key for key, value in zip(keys, client.call("MGET", *keys)) if value is None]
        store(client, missing)
        misses.append(len(missing) / len(keys))
    return 100 * (1 - statistics.mean(misses[len(misses) // 3 :]))


def exact_lru_percentage(requests: list[bytes], room: int) -> float:
    cache = functools.lru_cache(room)(len)
    warm = len(requests) // 3
    hits = []
    for part in (requests[:warm], requests[warm:]):
        for key in part:
            cache(key)
        hits.append(cache.cache_info().hits)
    return 100 * (hits[1] - hits[0]) / (len(requests) - warm)


def measure_hits(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    with (
        contestants.invoke_kv("invoke-kv", f"{directory}/ours") as cluster,
        contestants.redis(f"{directory}/redis") as peer,
        resp.Client(port_of(cluster)) as ours,
        resp.Client(port_of(peer)) as redis,
    ):
        ours.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        redis.call("CONFIG", "SET", "appendonly", "no", "maxmemory-policy", "allkeys-lru")
        store(redis, [b"%0*d" % (KEY_BYTES, n) for n in range(options.keys // 10)])
        redis.call("CONFIG", "SET", "maxmemory", resp.info_of(redis, "memory")["used_memory"])
        for exponent in EXPONENTS:
            requests = zipf_requests(exponent, options.keys)
            expected, room = hit_percentage(redis, requests), redis.call("DBSIZE")
            ours.call("PROJECT", "SET-QUOTA", PROJECT, room * (KEY_BYTES + len(VALUE)))
            hits = hit_percentage(ours, requests)
            exact = exact_lru_percentage(requests, room)
            figures = f"{hits:.1f}%, Redis {expected:.1f}%, exact LRU {exact:.1f}%, {room:,} keys"
            say(f"Zipf {exponent:<6}{figures}: {verdict(hits >= expected - 1)}")
            yield hits >= expected - 1


def measure_rate(directory: str, options: argparse.Namespace) -> Iterator[bool]:
    """The turns together replace the cache's keys more than once."""
    with (
        contestants.invoke_kv("full", f"{directory}/full") as full,
        contestants.invoke_kv("below its quota", f"{directory}/roomy") as roomy,
    ):
        for server in (full, roomy):
            server.cluster[1].call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
            rate_of(server, ["--new", "--pipeline=16"], f"--requests={options.capacity}")
        info = full.cluster[1].call("PROJECT", "INFO")
        full.cluster[1].call("PROJECT", "SET-QUOTA", PROJECT, info[info.index(b"used_bytes") + 1])
        for pipeline in (16, 1):
            work = ["--new", f"--pipeline={pipeline}", f"--requests={options.capacity // 5}"]
            rounds = [(rate_of(full, work), rate_of(roomy, work)) for _ in range(options.rounds)]
            ratio = statistics.median(evicting / plain for evicting, plain in rounds)
            rate = statistics.median(evicting for evicting, _ in rounds)
            outcome = f"{ratio:.2f} (goal {RATE_GOAL}): {verdict(ratio >= RATE_GOAL)}"
            say(f"Pipelines of {pipeline:<4}{rate:>10,.0f}/s   {outcome}")
            yield ratio >= RATE_GOAL


PARTS = {"hits": measure_hits, "rate": measure_rate}


def measure(directory: str, options: argparse.Namespace) -> bool:
    return run_parts(PARTS, directory, options)
