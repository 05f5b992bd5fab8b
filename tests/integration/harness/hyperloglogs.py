"""Random HyperLogLog commands, with values that real elements would take too long to produce."""

import math
from random import Random

KEYS = ("hll-a", "hll-b", "hll-c", "hll-d")
REGISTERS = 1 << 14
RANK_MAX = 51


def element_with_rank(index: int, rank: int) -> bytes:
    """Inverts MurmurHash64A for an element of eight bytes."""
    factor, modulus = 0xC6A4A7935BD1E995, 1 << 64

    def divide(word: int) -> int:
        return word * pow(factor, -1, modulus) % modulus

    def unmix(word: int) -> int:
        return divide(word ^ word >> 47)

    state = unmix(unmix((REGISTERS << rank - 1 | index) % modulus))
    return unmix(divide(state ^ 0xADC83B19 ^ 8 * factor)).to_bytes(8, "little")


def dense_value(rng: Random) -> bytes:
    """Has up to 2^60 elements. From 2^53 on, the count shows every bit of the estimate."""
    scale = rng.choice([rng.uniform(-6, 40), rng.uniform(40, 46)])
    ranks = (math.ceil(scale - math.log2(rng.expovariate(1))) for _ in range(REGISTERS))
    bits = "".join(f"{min(max(rank, 0), RANK_MAX):06b}" for rank in ranks)
    return b"HYLL" + bytes(11) + b"\x80" + int(bits, 2).to_bytes(len(bits) // 8, "little")


def random_command(rng: Random) -> tuple[str | bytes, ...]:
    key, others = rng.choice(KEYS), rng.choices(KEYS, k=rng.randrange(3))
    if rng.random() < 0.02:
        return ("SET", key, dense_value(rng))
    if rng.random() < 0.3:
        count = rng.choice([0, 1, 1, 5, 50, 900])
        return ("PFADD", key, *(rng.randbytes(rng.randrange(26)) for _ in range(count)))
    rank, first = rng.choice([1, 1, 2, 32, 33, RANK_MAX]), rng.choice([-3, 0, 64, 65])
    run = [element_with_rank((first + i) % REGISTERS, rank) for i in range(rng.randrange(7))]
    commands: list[tuple[str | bytes, ...]] = [
        ("PFADD", key, *run),
        ("PFCOUNT", key),
        ("PFCOUNT", key, *others),
        ("PFMERGE", key, *others),
        ("DEL", key),
    ]
    return rng.choice(commands)
