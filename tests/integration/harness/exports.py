"""The rows of a node's shards, for plain SQLite: what `invoke-kvd export` writes."""

from __future__ import annotations

import os
import shutil
import subprocess

TIMEOUT_S = 600


def copy_shards(data: str, folder: str) -> None:
    """All of a data directory but its log; the node does not run, or is paused."""
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    for name in os.listdir(data):
        if name in ("identity", "boot", "peers") or name.startswith("shard-"):
            shutil.copy(os.path.join(data, name), os.path.join(folder, name))


def export_shard(program: str, data: str, shard: int, path: str) -> str:
    """Writes the shard to a new file, and returns its path."""
    command = [program, "export", data, str(shard), path]
    result = subprocess.run(
        command, capture_output=True, text=True, errors="replace", timeout=TIMEOUT_S, check=False
    )
    if result.returncode != 0:
        raise ValueError(f"{data}, shard {shard}: {result.stderr.strip()}")
    return path
