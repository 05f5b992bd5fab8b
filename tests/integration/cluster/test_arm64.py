"""The arm64 state machine yields the digests and results of this host, entry by entry."""

import os
import random
import shutil
import subprocess
import tempfile

from harness import conversations, hyperloglogs
from harness.case import ClusterTest, big
from harness.cluster import ROOT, Options
from harness.resp import Client


def number(rng):
    """Includes values next to a tie, which rounding twice gets wrong, and the ends of the range."""
    tie = f"0x{rng.getrandbits(64) | 1 << 63:x}."
    tie += rng.choice(["8", "8" + "0" * 20 + "1", "7" + "f" * 20])
    return rng.choice(["", "-"]) + rng.choice([
        f"{rng.uniform(0, 10000):.{rng.randrange(6)}f}",
        f"{rng.random()}e{rng.randint(-25, 40)}",
        tie,
        rng.choice(["0.5", "0x.8000000000000001", "0x.7fffffffffffffff8"]),
        rng.choice(["0", "inf", "1e-4960", "0x1p-16446", "0x1.1p-16446", "0x1p16319",
                    "0xffffffffffffffffp16320", "0xffffffffffffffff.8p16320"]),
    ])


def commands(rng):
    """Covers what may depend on the host: floats, random choices, and bytes above 127."""
    a, b, member = number(rng), number(rng), rng.randbytes(rng.randint(1, 60))
    return [
        ("SET", "n", a), ("INCRBYFLOAT", "n", b),
        ("HSET", "h", member, b), ("HINCRBYFLOAT", "h", member, a),
        ("ZINCRBY", "z", a, member), ("ZADD", "y", b, rng.randrange(8)),
        ("ZUNIONSTORE", "u", 2, "y", "y", "WEIGHTS", a, rng.random()),
        ("SADD", "s", member, a, b), ("SPOP", "s"), ("RPUSH", "l", member),
        ("XADD", "x", "MAXLEN", "~", 500, "*", member, a),
        # The transaction writes, so its count is in the log.
        hyperloglogs.random_command(rng),
        ("MULTI",), ("DEL", "n"), ("PFCOUNT", rng.choice(hyperloglogs.KEYS)), ("EXEC",),
    ]


class Arm64Test(ClusterTest):
    @big
    def test_entries_of_all_types_have_the_same_digests(self):
        if not all(map(shutil.which, ("aarch64-linux-gnu-gcc", "qemu-aarch64"))):
            self.skipTest("needs the packages of scripts/install-deps --npm")
        build = os.path.dirname(os.path.dirname(Options.binary))
        system = subprocess.check_output([f"{ROOT}/tests/arm64/build", f"{build}/arm64"], text=True)
        recording = self.enterContext(tempfile.NamedTemporaryFile())
        rng = random.Random(os.environ.get("IKV_TEST_SEED", "1"))
        server = ("env", f"IKV_RECORDING={recording.name}",
                  f"{build}/tests/unit/conversation_server")
        with conversations.started(*server) as (port, clock):
            self.assertEqual(conversations.check("process", port, 3, clock), [])
            with Client(port) as client:
                for _ in range(2000):
                    client.pipeline(commands(rng))
        replay = subprocess.run(["qemu-aarch64", "-L", system.strip(), f"{build}/arm64/replay"],
                                stdin=recording, stdout=subprocess.PIPE, check=False)
        self.assertEqual(replay.returncode, 0, replay.stdout[:1000])
        self.assertGreater(int(replay.stdout), 15000)
        self.report(f"{int(replay.stdout)} entries have the same digests and results")
