"""Steps about a cluster at work, and about hosts that come and go."""

import os
import re
import time

from context import changes, standing, unchanged
from upgrades import next_packages


def step_again(context):
    """a second run changes nothing, also with --check --diff --limit"""
    for arguments in ((), ("--check", "--diff", "--limit", "kv2")):
        unchanged(context, *arguments)


def step_use(context):
    """what one node took another gives"""
    context.host(1).cli("project", "create", "shop")
    context.host(1).cli("--project", "shop", "set", "greeting", "hello")
    for number in (2, 3):
        assert context.host(number).cli("--project", "shop", "get", "greeting").strip() == "hello"
    token = re.search(
        r"ikv_\S+", context.host(1).cli("project", "token", "add", "shop", "readwrite")
    )[0]
    context.secrets["a token"] = token.split("_", 2)[2]  # its secret may have more of these
    words = [
        "invoke-kv",
        "--server",
        context.lab.seeds(),
        "--ca-file",
        "/etc/invoke-kv/tls/ca.pem",
        "--project",
        "shop",
    ]
    shown = context.host(2).execute("env", f"INVOKE_KV_TOKEN={token}", *words, "get", "greeting")
    assert shown.strip() == "hello", shown


def step_unit(context):
    """the unit is sandboxed, its watchdog notices a stuck node"""
    host = context.host(2)
    text = host.execute("systemd-analyze", "security", "--no-pager", "invoke-kv.service")
    exposure = float(re.search(r"Overall exposure level for \S+: ([0-9.]+)", text)[1])
    context.say(f"    systemd-analyze security: {exposure}")
    assert exposure <= 2.0, text
    pid = host.execute("systemctl", "show", "-p", "MainPID", "--value", "invoke-kv").strip()
    status = host.execute("cat", f"/proc/{pid}/status")
    assert re.search(r"^CapEff:\s+0+$", status, re.MULTILINE) and re.search(
        r"^Seccomp:\s+2$", status, re.MULTILINE
    )
    host.execute("kill", "-STOP", pid)
    deadline = time.monotonic() + 90
    while (
        host.execute("systemctl", "show", "-p", "NRestarts", "--value", "invoke-kv").strip() == "0"
    ):
        assert time.monotonic() < deadline, "the watchdog does not notice a stopped process"
        time.sleep(1)
    context.wait_healthy()


def step_status(context):
    """status.yml tells that all is well, and names the node that is not"""
    output = context.play("status.yml")
    assert output.count("ActiveState=active") == 3 and output.count("notAfter=") == 3, output
    context.host(2).execute("systemctl", "stop", "invoke-kv")
    output = context.play("status.yml", fails=True)
    assert "ActiveState=inactive" in output and re.search(r"node 2\b", output), output
    context.host(2).execute("systemctl", "start", "invoke-kv")
    context.wait_healthy()
    context.play("status.yml")


def step_check(context):
    """--check --diff of every playbook changes nothing; a wrong configuration stays out"""
    before = standing(context)
    context.packages, present = next_packages(context), context.packages
    context.inventory(1, 2, 3, invoke_kv_settings={"slow_ms": 900}, invoke_kv_firewall=True)
    output = context.play("site.yml", "--check", "--diff")
    assert "slow_ms = 900" in output, output
    for name, *arguments in (
        ("upgrade.yml",),
        ("backup.yml",),
        ("rotate-certs.yml", "-e", "authority=true"),
        ("replace-node.yml", "-e", "node=kv2"),
        ("remove-node.yml", "-e", "node=kv3", "-e", "fewer_than_three=true"),
        ("restore.yml", "-e", "confirm=lab", "-e", "survivor=kv1"),
        ("status.yml",),
    ):
        context.play(name, *arguments, "--check", "--diff")
    context.packages = present
    context.inventory(1, 2, 3, invoke_kv_settings={"slow_ms": "soon"})
    output = context.play("site.yml", fails=True)
    assert "slow_ms" in output and "failed to validate" in output, output
    context.inventory(1, 2, 3)
    after = standing(context)
    assert after == before, f"{before}\n{after}"


def step_limit(context):
    """--limit: what needs all hosts refuses, the rest keeps to the hosts named"""
    before = standing(context)
    for name, *arguments in (
        ("add-node.yml", "-e", "node=kv2"),
        ("remove-node.yml", "-e", "node=kv2", "-e", "fewer_than_three=true"),
        ("replace-node.yml", "-e", "node=kv2"),
        ("rotate-certs.yml",),
        ("restore.yml", "-e", "confirm=lab", "-e", "survivor=kv1"),
    ):
        output = context.play(name, *arguments, "--limit", "kv1", fails=True)
        assert "--limit" in output, output
    assert standing(context) == before, f"{before}\n{standing(context)}"
    # A setting reaches the host named, which restarts, and no other.
    context.inventory(1, 2, 3, invoke_kv_settings={"slow_ms": 900})
    counts = changes(context.play("site.yml", "--limit", "kv2"))
    assert set(counts) == {"kv2"} and counts["kv2"] > 0, counts
    now = standing(context)[1]
    assert now[1] == before[1][1] and now[3] == before[1][3] and now[2] != before[1][2]
    context.inventory(1, 2, 3)
    context.play("site.yml")


def step_add(context):
    """add-node.yml brings in a fourth host under load"""
    context.lab.add_hosts(4)
    load = context.load()
    context.inventory(1, 2, 3, 4)
    context.play("add-node.yml", "-e", "node=kv4", "--check", "--diff")
    assert not os.path.exists(os.path.join(context.host(4).root, "usr/bin/invoke-kvd"))
    context.play("add-node.yml", "-e", "node=kv4")
    context.finish(load)
    status = context.wait_healthy(nodes=4)
    assert all(shard["voters"] == 4 for shard in status["shards"]), status
    unchanged(context)


def step_remove(context):
    """remove-node.yml takes it out again under load, and refuses to go below three"""
    load = context.load()
    context.play("remove-node.yml", "-e", "node=kv4")
    context.finish(load)
    context.inventory(1, 2, 3)
    status = context.wait_healthy()
    assert all(shard["voters"] == 3 for shard in status["shards"]), status
    context.lab.remove_host(4)
    output = context.play("remove-node.yml", "-e", "node=kv3", fails=True)
    assert "At least three voters must remain" in output, output
    context.wait_healthy()


def step_replace(context):
    """replace-node.yml puts a new host in the place of a lost one under load"""
    load = context.load((1, 3))
    context.host(2).power_cut()
    context.lab.remove_host(2)
    context.lab.forget(2)
    context.lab.add_hosts(2)
    context.play("replace-node.yml", "-e", "node=kv2")
    context.finish(load)
    context.wait_healthy()
    unchanged(context)
    # The wrong name: the node that it means runs, the one that is down is another.
    context.host(1).execute("systemctl", "stop", "invoke-kv")
    output = context.play("replace-node.yml", "-e", "node=kv2", fails=True)
    assert "Nothing was changed" in output, output
    context.host(2).execute("systemctl", "is-active", "invoke-kv")
    context.host(1).execute("systemctl", "start", "invoke-kv")
    context.wait_healthy()
    # A blank host is not let in by site.yml.
    context.host(3).execute("systemctl", "stop", "invoke-kv")
    context.host(3).execute("mv", "/var/lib/invoke-kv", "/var/lib/aside")
    output = context.play("site.yml", fails=True)
    assert "replace-node.yml" in output, output
    context.host(3).execute("mv", "/var/lib/aside", "/var/lib/invoke-kv")
    context.host(3).execute("systemctl", "start", "invoke-kv")
    context.wait_healthy()
