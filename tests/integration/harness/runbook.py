"""Runs the commands of docs/runbook.md, as they are written there, on a test cluster.

Paths are redirected into the node's directory, and the harness takes the place of systemd.
ansible/tests/recovery.py covers the real units."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import textwrap
from pathlib import Path

from harness.cli import program
from harness.cluster import ROOT, Node, Options

REQUEST = "systemctl request:"
PRELUDE = f"""set -e
systemctl() {{ echo "{REQUEST} $*"; read -r status; return "$status"; }}
journalctl() {{ tail -n 50 invoke-kvd.log; }}
runuser() {{ shift 3; "$@"; }}
install() {{ mkdir -m 0750 "${{@: -1}}"; }}
"""


def sections() -> dict[str, str]:
    """Returns the text of each top-level section, by its heading as a Python name."""
    text = Path(ROOT, "docs/runbook.md").read_text(encoding="utf-8")
    parts = (part.split("\n", 1) for part in re.split(r"(?m)^## ", text)[1:])
    return {re.sub(r"\W+", "_", heading.lower()): body for heading, body in parts}


def code_blocks(section: str) -> list[str]:
    return [textwrap.dedent(block) for block in re.findall(r"(?<=\n\n)((?: {4,}.*\n)+)", section)]


def _systemctl(node: Node, verb: str, unit: str) -> int:
    if (verb, unit) == ("start", "invoke-kv-backup"):
        return shell(node, "invoke-kv backup --scheduled /etc/invoke-kv/backup.conf")[0]
    assert unit == "invoke-kv" and verb in ("start", "stop", "restart", "reload", "reset-failed")
    if verb == "reload":
        if not node.is_running():
            return 1
        node.send_signal(signal.SIGHUP)
    if verb in ("stop", "restart") and node.is_running():
        node.resume()
        node.stop()
    if verb in ("start", "restart") and not node.is_running():
        node.start()
    return 0


def _redirect(node: Node, script: str) -> str:
    paths = {
        "/var/lib/invoke-kv": "./data",
        "/etc/invoke-kv": ".",
        "/var/backups/invoke-kv": ".",
        "/var/log/journal": "./invoke-kvd.log",
        "127.0.0.1:7301": f"127.0.0.1:{node.http_port}",
    }
    for path, replacement in paths.items():
        script = script.replace(path, replacement)
    assert not re.search(r"[\s>='\"]/", script), f"a path would lead outside the test: {script}"
    return script.replace("scripts/", f"{ROOT}/scripts/")


def shell(node: Node, script: str) -> tuple[int, str]:
    """Runs the script on the node's host, and returns its exit status and output."""
    servers = ",".join(f"127.0.0.1:{one.port}" for one in node.cluster.nodes)
    Path(node.directory, "client.conf").write_text(f"server = {servers}\n", encoding="utf-8")
    search = [os.path.dirname(os.path.abspath(path)) for path in (program(), Options.binary)]
    script = _redirect(node, code_blocks(sections()["first_steps"])[0] + script)
    output = ""
    with subprocess.Popen(
        ["bash", "-c", PRELUDE + script],
        cwd=node.directory,
        env={**os.environ, "PATH": os.pathsep.join([*search, os.environ["PATH"]])},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdin is not None and process.stdout is not None
        for line in process.stdout:
            if line.startswith(REQUEST):
                print(_systemctl(node, *line.split()[2:]), file=process.stdin, flush=True)
            else:
                output += line
    return process.returncode, output
