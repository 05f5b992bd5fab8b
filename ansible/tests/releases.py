"""Steps with the real package of the previous release: upgrades, rollbacks, refused downgrades."""

import json
import os
import re
import time
from unittest import SkipTest

from context import changes, standing
from lab import ROOT, CommandFailed, run
from recovery import KILL, assert_equal_contents, contents
from upgrades import package_versions, processes, renamed

# The commit of the release that has each feature level.
RELEASES = {2: "4cc8fe9", 3: "31ed8035", 4: "74194130", 5: "ef068b1d", 6: "80b680d4", 7: "2cf15cd1"}
ARCHIVER = "invoke-kv-archive.service"
BACKUP_CONF = "/etc/invoke-kv/backup.conf"
NODE_CONF = "/etc/invoke-kv/invoke-kvd.conf"
DPKG = ("dpkg", "--force-confold", "--install")
APT = ("apt-get", "install", "-y", "--allow-downgrades", "-o", "Dpkg::Options::=--force-confold")


def version_of(package):
    return run("dpkg-deb", "--field", package, "Version").strip()


def current_level(context):
    return int(re.findall(r"\d+", run("dpkg-deb", "--field", context.packages[0], "Provides"))[0])


def previous_package(context):
    return released_package(RELEASES[current_level(context) - 1])


def released_package(commit):
    try:
        run("git", "-C", ROOT, "cat-file", "-e", commit + "^{commit}")
    except (CommandFailed, FileNotFoundError) as error:
        raise SkipTest(f"the previous release, {commit}, is not in the git history") from error
    builder = os.path.join(ROOT, "scripts/lib/build-release")
    return run(builder, commit, "--package", timeout_s=1800).strip()


def with_level(context, version, level):
    """Returns this tree's package, relabelled with another version and feature level."""
    own = current_level(context)
    edits = {
        "DEBIAN/control": (f"invoke-kv-level (= {own})", f"invoke-kv-level (= {level})"),
        "DEBIAN/preinst": (f"\nlevel={own}\n", f"\nlevel={level}\n"),
    }
    return renamed(context, context.packages[0], version, edits)


def play_with(context, playbook, package, *arguments, **options):
    files = json.dumps({"invoke_kv_package_files": [package]})
    return context.play(playbook, "-e", files, *arguments, **options)


def install(host, package, tool=DPKG, check=True):
    """Installs a package without Ansible."""
    run("cp", package, os.path.join(host.root, "srv/manual.deb"))
    return host.execute(*tool, "/srv/manual.deb", check=check)


def assert_install_aborts(host, package, reason, tool=DPKG):
    state = "dpkg-query --status invoke-kv; sha256sum /usr/bin/invoke-kv*"
    before = host.execute("sh", "-ec", state)
    done = install(host, package, tool, check=False)
    assert done.returncode != 0 and reason in done.stdout + done.stderr, done
    assert host.execute("sh", "-ec", state) == before, done
    assert_current_archiver(host)


def assert_playbook_refuses(context, package, reason):
    before = standing(context), package_versions(context)
    output = play_with(context, "upgrade.yml", package, fails=True)
    assert reason in output, output
    assert (standing(context), package_versions(context)) == before


def wait_until(condition, what):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)


def assert_current_archiver(host):
    def executable():
        script = f"readlink /proc/$(systemctl show -p MainPID --value {ARCHIVER})/exe"
        return host.execute("sh", "-c", script, check=False).stdout.strip()

    # systemd reports the unit as started before the process has called exec.
    wait_until(lambda: "invoke-kv" in executable(), f"the archiver of {host.name}")
    assert executable() == "/usr/bin/invoke-kv", (host.name, executable())


def assert_cluster_runs(context, package):
    version = version_of(package)
    assert set(package_versions(context).values()) == {version}, package_versions(context)
    assert set(context.versions().values()) == {version.split("-")[0]}, context.versions()
    for host in context.lab.hosts.values():
        assert_current_archiver(host)


def start(context, host):
    host.execute("systemctl", "start", "invoke-kv")
    host.cli("cluster", "status", "--wait-healthy")
    context.wait_healthy()


def bootstrap_with(context, package):
    """Replaces the cluster, because a new cluster enables its release's feature level at once."""
    for number in (1, 2, 3):
        context.lab.remove_host(number)
        context.lab.forget(number)
    context.lab.add_hosts(1, 2, 3)
    play_with(context, "site.yml", package)
    host = context.host(1)
    host.execute("install", "-d", "-o", "invoke-kv", "/srv/archive")
    settings = "target = /srv/archive\nclient = /etc/invoke-kv/client.conf"
    host.execute("sh", "-c", f"echo '{settings}' >{BACKUP_CONF}")
    host.execute("systemctl", "start", "invoke-kv-backup.service", timeout_s=300)


def check_skipped_level(context):
    too_new = with_level(context, "98.0-1", current_level(context) + 1)
    assert_playbook_refuses(context, too_new, "an upgrade cannot skip a level")
    assert_install_aborts(context.host(2), too_new, "an upgrade cannot skip a level")


def check_failed_upgrade(context, previous):
    """The first node is reverted although the new server cannot even run go-back."""
    broken = renamed(context, context.packages[0], "97.0-1", server="#!/bin/sh\nexit 1\n")
    output = play_with(context, "upgrade.yml", broken, fails=True)
    assert "did not become healthy" in output, output
    assert_cluster_runs(context, previous)


def check_rolling_upgrade(context):
    output = context.play("upgrade.yml")
    assert_cluster_runs(context, context.packages[0])
    assert "restarted its outdated archiver" not in output, "the package did not restart it"
    led = {host: int(count) for count, host in re.findall(r"item=(\d+) (kv\d) \(shards", output)}
    order = re.findall(r"changed: \[(kv\d)\] => \(item=timeout", output)
    assert len(led) == 3 and order == sorted(led, key=lambda host: (led[host], host)), (led, order)


def check_manual_downgrade(context, previous):
    host = context.host(3)
    assert_install_aborts(host, previous, "while the node is running", APT)
    host.execute("systemctl", "stop", "invoke-kv")
    host.execute("chmod", "0", "/var/lib/invoke-kv/shard-1.db")
    assert_install_aborts(host, previous, "go-back' failed")
    host.execute("chmod", "600", "/var/lib/invoke-kv/shard-1.db")
    host.execute("sh", "-c", f"echo 'key_of_a_later_release = 1' >>{NODE_CONF}")
    older = renamed(context, context.packages[0], "0.0.2-1")
    assert_install_aborts(host, older, "cannot start with " + NODE_CONF)
    host.execute("sed", "-i", "$d", NODE_CONF)
    install(host, previous)
    assert_current_archiver(host)
    start(context, host)


def check_rollback(context, previous):
    """Rolls back to the package that the hosts kept. On kv2, dpkg was interrupted."""
    state = "/^Package: invoke-kv$/,/^$/s/^Status: .*/Status: install reinstreq half-installed/"
    damage = "systemctl stop invoke-kv; echo >/usr/bin/invoke-kvd"
    damage += f"; sed -i '{state}' /var/lib/dpkg/status"
    context.host(2).execute("sh", "-ec", f"{damage}; ! systemctl start invoke-kv")
    output = context.play("upgrade.yml", "-e", f"invoke_kv_version={version_of(previous)}")
    assert "kv2: was not running, repaired" in output, output
    assert_cluster_runs(context, previous)


def check_archive_follows_split(context):
    host = context.host(1)
    host.cli("project", "create", "split")
    host.cli("cluster", "isolate", "split")
    host.cli("--project", "split", "set", "key", "written-after-the-split")
    restore = ["runuser", "-u", "invoke-kv", "--", "invoke-kvd", "restore", BACKUP_CONF]
    restore += ["--until", "latest", "--project", "split", "--config", NODE_CONF]
    wait_until(
        lambda: "written-after-the-split" in host.execute(*restore, check=False).stdout,
        "the archive to contain a write to the new shard",
    )
    host.execute("sh", "-c", f"echo 'target =' >{BACKUP_CONF}")
    host.execute("systemctl", "restart", ARCHIVER)
    host.cli("backup", "--forget", BACKUP_CONF)


def step_upgrade(context):
    """the previous release is upgraded, rolled back and upgraded again under load"""
    previous = previous_package(context)
    bootstrap_with(context, previous)
    check_skipped_level(context)
    load = context.load()
    check_failed_upgrade(context, previous)
    check_rolling_upgrade(context)
    check_manual_downgrade(context, previous)
    check_rollback(context, previous)
    check_rolling_upgrade(context)
    context.finish(load)
    expected = contents(context)
    host = context.host(2)
    host.cli("cluster", "level", current_level(context))
    # So soon after the change, the new level may be recorded only in the Raft log.
    host.execute("sh", "-c", KILL)
    assert_install_aborts(host, previous, "go-back' failed")
    start(context, host)
    assert_equal_contents(context, expected)
    check_archive_follows_split(context)


def step_go_back(context):
    """once the feature level is enabled, upgrade.yml, apt and dpkg refuse the previous release"""
    previous = previous_package(context)
    assert_playbook_refuses(context, previous, "can no longer be rolled back")
    host = context.host(2)
    running = processes(context)
    assert_install_aborts(host, previous, "while the node is running")
    assert processes(context) == running
    host.execute("systemctl", "stop", "invoke-kv")
    for tool in (DPKG, APT):
        assert_install_aborts(host, previous, "go-back' failed", tool)
    too_old = with_level(context, "0.0.1-1", current_level(context) - 2)
    assert_install_aborts(host, too_old, "a downgrade cannot skip a level")
    start(context, host)


def step_same_level(context):
    """a downgrade within a level needs no stop; upgrade.yml restarts outdated processes"""
    host = context.host(2)
    older = renamed(context, context.packages[0], "0.0.2-1")
    before = processes(context)
    for package in (older, context.packages[0]):
        install(host, package)
        assert_current_archiver(host)
    assert processes(context) == before
    # The packages of earlier releases replaced the executable and left the archiver running.
    context.host(3).execute("sh", "-ec", "cd /usr/bin; cp -a invoke-kv new; mv new invoke-kv")
    context.play("upgrade.yml")
    assert [old != new for old, new in zip(before, processes(context))] == [False, True, False]
    assert_cluster_runs(context, context.packages[0])
    output = context.play("upgrade.yml")
    assert "There was nothing to do" in output and set(changes(output).values()) == {0}, output


def step_truncated(context):
    """upgrade.yml changes no node if one of them has a truncated shard file"""
    host = context.host(3)
    host.cli("project", "create", "truncated")
    host.cli("--project", "truncated", "set", "key", "value")
    host.cli("cluster", "status", "--wait-healthy")
    host.execute("systemctl", "stop", "invoke-kv")
    files = "/var/lib/invoke-kv/shard-*.db-rows-*[0-9]"
    host.execute("sh", "-ec", f"mkdir /srv/intact; cp {files} /srv/intact; truncate -s 4K {files}")
    before = processes(context), package_versions(context)
    newer = renamed(context, context.packages[0], "96.0-1")
    output = play_with(context, "upgrade.yml", newer, fails=True)
    assert "kv3 has truncated shard files" in output and "docs/upgrades.md" in output, output
    assert (processes(context), package_versions(context)) == before
    host.execute("sh", "-ec", "cp /srv/intact/* /var/lib/invoke-kv; rm -r /srv/intact")
    start(context, host)
