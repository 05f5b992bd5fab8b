"""The restore drill and the undone clear of the step `production`, as the manual describes them."""

import json
import re
import time
from pathlib import Path

from application import Application
from example import Example
from lab import PREFIX
from releases import BACKUP_CONF, wait_until

DRILL_HOST = 7


def undo_clear(example: Example, application: Application) -> None:
    """Follows the runbook. The caller's next check shows that the application's state is back."""
    host = example.context.host(1)
    application.pause_and_check("before the clear")
    for key in ("undone:kept", "undone:rewritten", "undone:deleted"):
        host.cli("--project", "app", "set", key, "before")
    host.cli("--project", "app", "clear", "--db", "0", "--yes")  # as kv.clear() does
    host.cli("--project", "app", "set", "undone:rewritten", "after")
    assert host.cli("--project", "app", "delete", "undone:deleted", check=False).returncode == 1
    assert application.counter("placed:addon") == 0

    undo = ("project", "undo-clear", BACKUP_CONF, "app")
    assert host.cli(*undo, "--dry-run", timeout_s=300).startswith("restorable: ")
    assert application.counter("placed:addon") == 0
    assert host.cli(*undo, "--yes", timeout_s=300).startswith("restored: ")
    assert host.cli("--project", "app", "get", "undone:kept").strip() == "before"
    assert host.cli("--project", "app", "get", "undone:rewritten").strip() == "after"
    assert host.cli("--project", "app", "get", "undone:deleted", check=False).returncode == 1
    application.pause_and_check("after undoing the clear")


def write_drill_inventory(example: Example) -> Path:
    lab = example.context.lab
    shared = r"(?m)^(invoke_kv_backup_(?:target|key|access_key|secret_key)): (\".*\")$"
    found = re.findall(shared, example.variables.read_text())
    variables = {name: json.loads(value) for name, value in found} | {
        "ansible_user": "root",
        "ansible_python_interpreter": "/usr/bin/python3",
        "ansible_ssh_private_key_file": lab.key,
        "ansible_ssh_common_args": f"-o UserKnownHostsFile={lab.known_hosts}",
        "invoke_kv_package_files": example.context.packages,
        "invoke_kv_cluster": "drill",
        "invoke_kv_backup_read_only": True,
    }
    hosts = {f"kv{DRILL_HOST}": {"ansible_host": f"{PREFIX}.{DRILL_HOST}", "invoke_kv_node_id": 1}}
    path = Path(lab.directory, "drill/hosts.json")
    path.parent.mkdir()
    path.write_text(json.dumps({"invoke_kv": {"hosts": hosts, "vars": variables}}))
    return path


def wait_restorable(example: Example, moment: str) -> None:
    restore = ("invoke-kvd", "restore", BACKUP_CONF, "--until", moment, "--project", "app")
    host = example.context.host(1)
    wait_until(
        lambda: host.execute(*restore, check=False).returncode == 0, f"{moment} to be archived"
    )


def drill(example: Example, application: Application) -> None:
    """Restores production on a spare host, whose backup jobs then write nothing to the target."""
    context = example.context
    application.pause_and_check("before the drill")
    placed = application.counter("placed:addon")
    second = int(time.time()) + 2
    time.sleep(4)
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))
    application.await_orders()
    context.lab.add_hosts(DRILL_HOST)
    wait_restorable(example, moment)

    variables = ("confirm=drill", "history=prod", f"moment={moment}")
    arguments = [f"--extra-vars={variable}" for variable in variables]
    output = context.play("restore.yml", *arguments, inventory=str(write_drill_inventory(example)))
    reached = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(second))
    assert re.search(
        rf"source: cluster prod-\w+ as of {reached}.000 UTC, with \d+ keys", output
    ), output
    spare = context.host(DRILL_HOST)
    assert int(spare.cli("--project", "app", "get", "placed:addon")) == placed

    spare.execute("systemctl", "start", "invoke-kv-backup", timeout_s=300)
    assert "read_only = yes" in spare.cli("backup", BACKUP_CONF, check=False).stderr
    archiver = spare.execute("journalctl", "--unit", "invoke-kv-archive", "--output", "cat")
    assert "writable target" in archiver and "archiving cluster" not in archiver, archiver
    assert "backups/drill-" not in context.host(1).execute(
        "invoke-kv", "backup", "--list", BACKUP_CONF
    )
    example.remove_host(DRILL_HOST)
