"""The build with gcov counters that coverage.py and function_coverage.py share."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
BUILD = ROOT / "build-coverage"


def run(*command: str | Path) -> None:
    # The simulator would write its own totals to the file of the calling soak stage.
    env = {name: value for name, value in os.environ.items() if name != "COUNTS"}
    result = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, check=False)
    if result.returncode != 0:
        sys.stderr.buffer.write(result.stdout + result.stderr)
        sys.exit(f"{command[0]} failed")


def build(*targets: str) -> None:
    """Builds the targets, and resets all counters."""
    run("cmake", "-B", BUILD, "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None", "-DCMAKE_C_COMPILER=gcc",
        "-DCMAKE_C_FLAGS=--coverage -Og")
    run("cmake", "--build", BUILD, "--parallel", str(os.cpu_count() or 1), "--target", *targets)
    for counters in BUILD.rglob("*.gcda"):
        counters.unlink()


def read_counters() -> Iterator[tuple[str, dict[str, Any]]]:
    """Yields the path and gcov's record of each source file. A header can occur several times."""
    notes = [path for part in ("os", "raft", "node") for path in (BUILD / part).rglob("*.gcno")]
    if not notes:
        sys.exit("there is no coverage build; run without --report first")
    output = subprocess.run(["gcov", "--json-format", "--stdout", *map(str, notes)],
                            capture_output=True, check=True).stdout
    for unit in output.splitlines():
        for file in json.loads(unit)["files"]:
            if (BUILD / file["file"]).exists():
                yield os.path.relpath(BUILD / file["file"], ROOT), file
