"""Steps about what is lost: power, hosts, a majority, all data."""

import os
import re
import time

from context import standing, unchanged
from lab import ROOT

KILL = "systemctl kill -s KILL invoke-kv; systemctl stop invoke-kv"


def contents(context, asker=1):
    """Every project's keys and values, as the command line exports them."""
    host = context.host(asker)
    projects = [
        line.split()[0]
        for line in host.cli("project", "list").splitlines()
        if line.startswith(("load", "shop"))
    ]
    assert projects
    return {
        name: host.cli("--project", name, "export", "-", "--format", "lines") for name in projects
    }


def assert_equal_contents(context, expected, asker=1):
    found = contents(context, asker)
    for name in sorted(expected.keys() | found.keys()):
        wanted, got = (of.get(name, "").splitlines() for of in (expected, found))
        assert (
            got == wanted
        ), f"{name}: {sorted(set(wanted) ^ set(got))[:10]} of {len(wanted)} and {len(got)} lines"


def step_power_cut(context):
    """a host's power goes under load: nothing acknowledged is lost, service goes on"""
    victim = context.busiest()
    survivor = next(n for n in (1, 2, 3) if n != victim)
    load = context.load()
    context.host(victim).power_cut()
    time.sleep(8)
    begun = time.monotonic()
    context.host(survivor).cli("project", "create", "power-cut")
    context.host(survivor).cli("--project", "power-cut", "set", "during", "the cut")
    context.say(
        f"    kv{victim} is gone; a write at kv{survivor} took {time.monotonic() - begun:.1f} s"
    )
    context.host(victim).boot()
    context.wait_healthy(asker=survivor)
    context.finish(load)


def step_backup(context):
    """backup.yml under load, wipe, restore.yml: the data is equal"""
    host = context.host(1)
    host.cli("project", "create", "shop", check=False)
    host.cli("--project", "shop", "set", "before", "the backup")
    load = context.load()
    fetched = os.path.join(context.lab.directory, "backups")
    context.play(
        "backup.yml", "-e", f"invoke_kv_backup_fetch_dir={fetched}", "-e", "invoke_kv_backup_keep=1"
    )
    context.finish(load)
    # One of a cluster that rests, to compare with; it has a shard more than the inventory.
    host.cli("cluster", "isolate", "shop")
    expected = contents(context)
    context.play(
        "backup.yml", "-e", f"invoke_kv_backup_fetch_dir={fetched}", "-e", "invoke_kv_backup_keep=1"
    )
    assert len(host.execute("ls", "/var/backups/invoke-kv").split()) == 1
    folder = os.path.join(fetched, "lab")
    backup = os.path.join(folder, sorted(os.listdir(folder))[-1])
    host.cli("--project", "shop", "set", "after", "the backup")
    before = standing(context)
    context.play("restore.yml", "-e", "confirm=lab", "-e", f"backup={backup}", "--check", "--diff")
    assert standing(context) == before, f"{before}\n{standing(context)}"
    for each in context.lab.hosts.values():
        each.execute(
            "sh",
            "-c",
            f"{KILL}; rm -rf /var/lib/invoke-kv/*",
        )
    output = context.play("restore.yml", "-e", f"backup={backup}", fails=True)
    assert "confirm=lab" in output, output
    context.play("restore.yml", "-e", "confirm=lab", "-e", f"backup={backup}")
    context.wait_healthy()
    assert_equal_contents(context, expected)
    context.finish(context.load())
    unchanged(context)


def step_new_cluster(context):
    """restore.yml makes a second cluster of a backup, on blank hosts that talk by IPv6"""
    context.host(1).cli("project", "create", "shop", check=False)
    context.host(1).cli("--project", "shop", "set", "here", "and there")
    expected = contents(context)
    fetched = os.path.join(context.lab.directory, "to-copy")
    context.play("backup.yml", "-e", f"invoke_kv_backup_fetch_dir={fetched}")
    backup = os.path.join(fetched, "lab", os.listdir(os.path.join(fetched, "lab"))[0])
    numbers = (5, 6, 7)
    context.lab.add_hosts(*numbers)
    for number in numbers:
        context.host(number).execute(
            "ip", "address", "add", f"fd93::{number}/64", "dev", "eth0", "nodad"
        )
    copy = {
        "invoke_kv_cluster": "copy",
        "invoke_kv_address": "fd93::{{ invoke_kv_node_id }}",
        "invoke_kv_http_listen": "{{ invoke_kv_own_host }}:7301",
    }
    context.inventory(*numbers, **copy)
    context.play("restore.yml", "-e", "confirm=copy", "-e", f"backup={backup}")
    context.wait_healthy(asker=5)
    assert_equal_contents(context, expected, asker=5)
    unchanged(context)
    # The first one goes on, and knows nothing of it.
    context.host(5).cli("--project", "shop", "set", "here", "only")
    context.wait_healthy()
    assert_equal_contents(context, expected)
    for number in numbers:
        context.lab.remove_host(number)
        context.lab.forget(number)
    context.inventory(1, 2, 3)


def step_quorum(context):
    """two of three hosts are lost: restore.yml makes a cluster of the third and two new ones"""
    context.host(1).cli("project", "create", "shop", check=False)
    context.host(1).cli("--project", "shop", "set", "still", "there")
    expected = contents(context)
    for number in (2, 3):
        context.host(number).power_cut()
        context.lab.remove_host(number)
        context.lab.forget(number)
    context.lab.add_hosts(2, 3)
    output = context.play("restore.yml", "-e", "survivor=kv1", fails=True)
    assert "confirm=lab" in output, output
    context.play("restore.yml", "-e", "confirm=lab", "-e", "survivor=kv1")
    context.wait_healthy()
    assert_equal_contents(context, expected)
    context.finish(context.load())


def pasted(context, heading, *numbers):
    """Carries out the commands below a heading of docs/runbook.md, as an operator would paste them.
    `numbers` are the hosts of each part, which begins with a comment that names a place."""
    with open(os.path.join(ROOT, "docs/runbook.md"), encoding="utf-8") as file:
        section = re.split(
            r"^#+ ", file.read().split(f"# {heading}\n", 1)[1], maxsplit=1, flags=re.MULTILINE
        )[0]
    lines = "".join(
        line.lstrip() for line in section.splitlines(keepends=True) if line.startswith("    ")
    )
    parts = [part for part in re.split(r"^(?=# on )", lines, flags=re.MULTILINE) if part.strip()]
    assert len(parts) == len(numbers), parts
    prelude = 'kv() { invoke-kv --config /etc/invoke-kv/client.conf "$@"; }\n'
    for part, hosts in zip(parts, numbers):
        for number in hosts:
            context.host(number).execute("bash", "-c", prelude + part, timeout_s=300)


def step_runbook(context):
    """the commands of the failure runbook (docs/runbook.md), pasted on the hosts"""
    host = context.host(1)
    host.cli("project", "create", "shop", check=False)
    host.cli("--project", "shop", "set", "runbook", "followed")

    def is_well():
        context.wait_healthy()
        assert context.host(3).cli("--project", "shop", "get", "runbook").strip() == "followed"

    context.host(2).execute(
        "sh", "-c", KILL
    )
    pasted(context, "A node is down", (2,))
    is_well()
    segment = "$(ls /var/lib/invoke-kv/log/*.seg | head -1)"
    damage = f"printf XXXXXX | dd of={segment} bs=1 seek=4200 conv=notrunc"
    damage = f"systemctl stop invoke-kv; {damage}"
    context.host(2).execute("sh", "-c", damage)
    assert (
        context.host(2)
        .execute("invoke-kvd", "verify", "/var/lib/invoke-kv", check=False)
        .returncode
        == 2
    )
    pasted(context, "Replacing a node", (2,), (3,), (2,))
    is_well()
    for number in (2, 3):
        command = (
            f"{KILL}; rm -rf /var/lib/invoke-kv"
        )
        context.host(number).execute("sh", "-c", command)
    pasted(context, "Recovering offline from one node", (1,), (2, 3), (1,))
    is_well()
