"""Ties a test to the health problems whose remedy it carries out. See test_remedies.py."""

from __future__ import annotations

import json
import os
import re
import subprocess
import unittest
from typing import Any

from harness.cli import invoke_kv
from harness.cluster import Cluster, Options
from harness.wait import require, wait_for


def _status(cluster: Cluster) -> Any:
    return json.loads(invoke_kv(cluster.running(), "--json", "cluster", "status")[1])


def _reported(cluster: Cluster) -> set[str]:
    """A node that has exited reports the reason in the last line of its log."""
    codes = {one.get(key) for one in _status(cluster)["details"] for key in ("code", "cause")}
    for node in cluster.nodes:
        if node.process is not None and not node.is_running():
            codes.update(re.findall(r"\[([a-z_]+)", node.log_tail(1)))
    return codes


def _check_restarts(test: unittest.TestCase, cluster: Cluster) -> None:
    """A rolling restart relies on `--wait-healthy`, so it must fail if a node would not return."""
    for node in cluster.running():
        check = subprocess.run(
            [*node.command_line(node.binary or Options.binary), "--check-config"],
            env={**os.environ, **node.environment},
            capture_output=True,
            text=True,
            timeout=60 * Options.slowdown(),
            check=False,
        )
        if check.returncode != 0:
            wait = ("cluster", "status", "--wait-healthy", "--within", "1ms")
            code = invoke_kv(cluster.running(), *wait)[0]
            test.assertIn(code, (1, 4), f"healthy, although {node} cannot start: {check.stderr}")


def expect_remedy(test: unittest.TestCase, cluster: Cluster, *codes: str) -> None:
    """Waits until the problems are reported. The test fails unless it ends without any problem."""
    missing = set(codes)

    def are_reported() -> bool:
        reported = _reported(cluster)
        missing.difference_update(reported)
        require(not missing, reported)
        return True

    def is_healthy() -> bool:
        status = _status(cluster)
        require(status["health"] == "good" and not status["problems"], status["problems"])
        return True

    wait_for(are_reported, f"the problems {codes}", 60 * Options.slowdown(), 0.2)
    _check_restarts(test, cluster)
    test.addCleanup(wait_for, is_healthy, f"the remedy of {codes}", 60 * Options.slowdown(), 0.2)
