"""Follows the manual to one production setup, and takes it through its failures and procedures.

The playbooks, the systemd units and haproxy.cfg are used as they are shipped. The example inventory
gets only the settings that the manual names for a load balancer, the firewall and backups.
"""

import json
import os
import re
import time
from contextlib import ExitStack
from pathlib import Path

from application import ADDRESSES, BALANCER, KV_HOST, Application, build
from context import Context
from example import Example, check_proc
from lab import Host, run
from operators import s3_folder, s3_store
from production_restores import drill, undo_clear
from releases import BACKUP_CONF, NODE_CONF, assert_current_archiver
from releases import released_package, version_of, wait_until
from years import create_old_ca

RELEASE = "2cf15cd1"
NODES = (1, 2, 3)
S3_PORT = 9010
FAULT = re.compile(r"(?:assertion failed|malformed message|replicas differ).*")
AS_SERVICE_USER = ("runuser", "-u", "invoke-kv", "--")


def signing_exemption(example: Example) -> Path:
    """While this file exists, the store accepts the unsigned headers of the old release."""
    return Path(s3_folder(example.context, S3_PORT), "allow-unsigned")


def deploy(example: Example, package: str) -> None:
    for number in NODES:
        example.add_host(number, "bookworm")
    example.uncomment("http_listen", "certificate_names", "firewall", "client_sources")
    settings = {
        "invoke_kv_http_sources": [ADDRESSES[BALANCER]],
        "invoke_kv_backup_target": s3_store(example.context, port=S3_PORT),
        "invoke_kv_backup_key": os.urandom(32).hex(),
        "invoke_kv_backup_access_key": "test:key",
        "invoke_kv_backup_secret_key": "secret",
    }
    text = example.variables.read_text()
    text = text.replace("client_sources: [", f"client_sources: [{ADDRESSES[BALANCER]}, ")
    text += "".join(f"{name}: {json.dumps(value)}\n" for name, value in settings.items())
    example.variables.write_text(text)
    signing_exemption(example).touch()
    create_old_ca(example)
    example.play("site.yml", json.dumps({"invoke_kv_package_files": [package]}))
    assert_runs(example.context, package)


def assert_runs(context: Context, package: str) -> None:
    assert set(context.versions().values()) == {version_of(package).split("-")[0]}
    for number in NODES:
        assert_current_archiver(context.host(number))


def count_backups(host: Host, state: str, cluster: str) -> int:
    listed = host.execute("invoke-kv", "backup", "--list", BACKUP_CONF)
    return len(re.findall(rf" {state} .* {cluster}", listed))


def back_up_restored_cluster(host: Host, old_listing: str) -> None:
    """The restored cluster has its own backups, of which its archiver takes the first."""
    (old,) = set(re.findall(r"backups/[^/]+/", old_listing))
    new = f"(?!{old})backups/"
    wait_until(
        lambda: count_backups(host, r"\w+", new) and not count_backups(host, "unfinished", new),
        "the archiver's backup",
    )
    host.execute("systemctl", "start", "invoke-kv-backup", timeout_s=300)
    assert count_backups(host, "verified", new) > 0


def upgrade(example: Example, _application: Application) -> None:
    example.play("upgrade.yml")
    assert_runs(example.context, example.context.packages[0])
    signing_exemption(example).unlink()


def rotate_ca(example: Example, application: Application) -> None:
    """Renews the CA and then replaces it. The later power cuts make every program reconnect."""
    pki = example.directory / "pki/prod"
    old_ca, old_key = (pki / "ca.pem").read_text(), (pki / "ca.key").read_text()
    example.play("rotate-certs.yml")
    run("openssl", "x509", "-checkend", 3650 * 86400, "-in", pki / "ca.pem")
    assert application.ca.read_text() == old_ca
    application.pause_and_check("with the CA from before the renewal")

    application.await_orders()
    example.play("rotate-certs.yml", "authority=true", tags="trust")
    application.install_ca(pki / "trusted.pem")
    application.restart_kv_host()
    application.await_orders()
    example.play("rotate-certs.yml")
    application.install_ca(pki / "ca.pem")
    assert (pki / "ca.key").read_text() != old_key
    for number in NODES:
        trusted = example.context.host(number).execute("cat", "/etc/invoke-kv/tls/ca.pem")
        assert trusted == (pki / "ca.pem").read_text(), trusted


def stale_tokens(example: Example, application: Application) -> None:
    """The nodes see all tenants at one address, and a new one must still be able to log in."""
    host = example.context.host(1)

    def create_login(project: str) -> str:
        host.cli("project", "create", project)
        return f"AUTH {project} {host.cli('project', 'token', 'add', project, 'readwrite').strip()}"

    for project in (f"deleted{i}" for i in range(12)):
        login = create_login(project)
        host.cli("project", "delete", project, "--yes")
        for _ in range(10):
            reply = application.redis_cli(KV_HOST, login)
            assert reply.startswith(("WRONGPASS", "BUSY")), reply
    reply = application.redis_cli(KV_HOST, create_login("new"))
    assert reply == "OK\n", reply


def power_cuts(example: Example, application: Application) -> None:
    """Cutting each host in turn is certain to hit the leader, the archiver and every connection."""
    for number in NODES:
        host = example.context.host(number)
        # The kernel outlives a container, and would otherwise close its connections in good order.
        host.set_link("down")
        host.power_cut()
        application.await_orders()
        application.pause_and_check(f"without {host.name}")
        application.await_orders()
        host.set_link("up")
        host.boot()
        example.context.wait_healthy()


def unit_property(host: Host, name: str) -> int:
    return int(host.execute("systemctl", "show", "-p", name, "--value", "invoke-kv"))


def memory_kill(example: Example, application: Application) -> None:
    """Sends SIGKILL as the OOM killer would, because the hosts have no memory controller."""
    context = example.context
    project = json.loads(context.host(1).cli("project", "info", "app", "--json"))
    host = context.host(project["leader"])
    node, restarts = unit_property(host, "MainPID"), unit_property(host, "NRestarts")
    scripts = [int(pid) for pid in host.execute("pgrep", "--parent", node).split()]
    scores = {pid: int(host.execute("cat", f"/proc/{pid}/oom_score")) for pid in (node, *scripts)}
    victim = max(scores, key=lambda pid: scores[pid])
    assert victim != node, "the kernel would kill the node before its script processes"
    host.execute("kill", "-KILL", victim)
    application.await_orders()
    assert unit_property(host, "MainPID") == node
    host.execute("kill", "-KILL", node)
    wait_until(lambda: unit_property(host, "NRestarts") == restarts + 1, "systemd's restart")
    context.wait_healthy()
    check_proc(host)


def restore(example: Example, application: Application) -> None:
    """Undoes a deletion with the old release's backup and the archive of everything since."""
    host = example.context.host(1)
    application.pause_and_check("before the deletion")
    second = int(time.time()) + 2
    time.sleep(4)
    host.cli("--project", "app", "clear", "--yes")
    host.cli("--project", "app", "set", "marker", "after-the-deletion")
    assert application.counter("placed:addon") == 0
    latest = ["invoke-kvd", "restore", BACKUP_CONF, "--until", "latest"]
    latest += ["--project", "app", "--config", NODE_CONF]
    wait_until(
        lambda: "after-the-deletion" in host.execute(*AS_SERVICE_USER, *latest, check=False).stdout,
        "the archive to contain the deletion",
    )
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))
    listing = host.execute("invoke-kv", "backup", "--list", BACKUP_CONF)
    example.play("restore.yml", "confirm=prod", f"moment={moment}")
    back_up_restored_cluster(host, listing)


def step_production(context: Context) -> None:
    """an application behind HAProxy survives an upgrade, a new CA, crashes and a restore"""
    package = released_package(RELEASE)
    build()
    with Example(context) as example, ExitStack() as stack:
        deploy(example, package)
        application = Application(example, stack)
        try:
            application.await_orders()
            backup = ("invoke-kv", "backup", "--scheduled", "--now", BACKUP_CONF)
            assert "verified:" in context.host(1).execute(*AS_SERVICE_USER, *backup)
            outages = (stale_tokens, power_cuts, memory_kill)
            for event in (upgrade, rotate_ca, *outages, undo_clear, drill, restore):
                application.await_orders()
                event(example, application)
                application.await_orders()
                application.pause_and_check(event.__name__)
        except Exception:
            application.explain()
            raise
        example.play("status.yml")
        for number in NODES:
            journal = context.host(number).journal()
            faults = FAULT.findall(journal)
            assert journal and not faults, faults
