"""The step about credentials, Ansible Vault and the audit log."""

import json
import re
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path

from context import unchanged
from lab import HERE, run
from operators import s3_store

FILES = {
    "admin": "admin.secret",
    "service": "service.secret",
    "prometheus": "prometheus.secret",
    "app": "app.token",
}
NAMED = {"invoke": "platform", "oncall": "admin"}


def id_of(secret):
    return secret.split("_")[1]


def cli_as(host, user, secret, *words):
    Path(host.root, "root/secret").write_text(secret)
    is_token = secret.startswith("ikv_")
    login = ("--project", user, "--token-file") if is_token else ("--user", user, "--secret-file")
    seeds = ",".join(f"rediss://{each.address}:7101" for each in host.lab.hosts.values())
    cluster = ("--server", seeds, "--ca-file", "/etc/invoke-kv/tls/ca.pem")
    return host.execute("invoke-kv", *cluster, *login, "/root/secret", *words, check=False)


def journal(context, pattern, *options):
    """Returns the matching lines of all nodes."""
    command = ("journalctl", "-u", "invoke-kv", "-o", "cat", *options)
    texts = []
    for host in context.lab.hosts.values():
        host.execute("journalctl", "--sync")
        texts.append(host.execute(*command))
    return [line for text in texts for line in text.splitlines() if re.search(pattern, line)]


def collect(context, suffix=""):
    """Returns the playbooks' secrets, and creates the credentials that an operator would add."""
    secrets = {}
    for user, name in FILES.items():
        path = Path(context.lab.inventory, "secrets/lab", name + suffix)
        assert path.stat().st_mode & 0o077 == 0, path
        secrets[user] = path.read_text().strip()
    for user, role in NAMED.items():
        secrets[user] = context.host(1).cli("credential", "create", user, role).strip()
    return secrets


def backup_secrets(context):
    return {
        f"backup-node-{number}": host.execute("cat", "/etc/invoke-kv/backup.secret").strip()
        for number, host in context.lab.hosts.items()
    }


def switch(load, secrets):
    print(json.dumps(secrets), file=load.stdin, flush=True)
    writes = load.stdout.readline()
    assert writes, "a request failed"
    return int(writes)


def rotate_under_load(context, old, vault):
    lab = context.lab
    since = f"--since=@{int(time.time())}"
    command = [sys.executable, "-B", f"{HERE}/login_load.py", f"{lab.inventory}/pki/lab/ca.pem"]
    command += [host.address for host in lab.hosts.values()]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(lab.in_hub(*command), **pipes) as load:
        switch(load, old)
        context.play("rotate-credentials.yml", "-e", "step=issue", "-vvv", "--diff", *vault)
        new = collect(context, ".next")
        with_old = switch(load, new)
        for user in NAMED:
            context.host(1).cli("credential", "revoke", user, id_of(old[user]))
        context.play("rotate-credentials.yml", "-e", "step=revoke", "-vvv", "--diff", *vault)
        total = switch(load, new)
    assert load.returncode == 0 and total > with_old > 0, (load.returncode, with_old, total)
    refused = journal(context, "outcome=denied", since)
    assert not refused, refused
    context.say(f"    {total} writes during the rotation, and no failed request")
    return new


def check_deletion_is_traceable(context, secret):
    host = context.host(3)
    host.cli("project", "create", "shop", check=False)
    before = time.time()
    done = cli_as(host, "oncall", secret, "project", "delete", "shop", "--yes")
    assert done.returncode == 0, done
    (line,) = journal(context, "outcome=ok .* action=project.delete target=shop ")
    record = dict(field.split("=") for field in line.split())
    assert (record["credential"], record["id"]) == ("oncall", id_of(secret)), line
    assert record["peer"].startswith(f"{host.address}:"), line
    assert before <= datetime.fromisoformat(record["time"]).timestamp() <= time.time(), line
    context.say(f"    {line}")


def check_fatal_error_is_visible(context):
    host, path = context.host(2), "/etc/invoke-kv/invoke-kvd.conf"
    host.execute("sed", "-i", "$a no_such_setting = 1", path)
    host.execute("systemctl", "restart", "invoke-kv", check=False)
    host.execute("sed", "-i", "$d", path)
    host.execute("systemctl", "start", "invoke-kv")
    context.wait_healthy()
    # The journal may not learn the unit of a process that exits at once.
    host.execute("journalctl", "--sync")
    assert "no_such_setting" in host.execute("journalctl", "-t", "invoke-kvd", "-p", "warning")


def check_backup(context):
    host = context.host(1)
    job = ("invoke-kv", "backup", "--scheduled", "--now", "/etc/invoke-kv/backup.conf")
    host.execute("runuser", "-u", "invoke-kv", "--", *job, timeout_s=300)
    ids = "|".join(map(id_of, backup_secrets(context).values()))
    for action in ("backup.begin", "archive.read"):
        assert journal(context, f"id=({ids}) role=backup .* outcome=ok .* action={action}"), action


def step_credentials(context):
    """every credential is rotated under load, and the journal shows who deleted a project"""
    lab, host = context.lab, context.host(1)
    context.inventory(
        1, 2, 3,
        invoke_kv_http_listen="{{ invoke_kv_own_host }}:7301",
        invoke_kv_metrics_auth=True,
        invoke_kv_backup_target=s3_store(context, port=9010),
        invoke_kv_backup_access_key="test:key",
        invoke_kv_backup_secret_key="secret",
    )  # fmt: skip
    assert "WARNING: " not in context.play("site.yml")
    host.execute("invoke-kv", "cluster", "status", "--wait-healthy")
    host.execute("test", "-s", "/usr/share/doc/invoke-kv/runbook.md")
    assert "insecure_listen" not in host.execute("cat", "/etc/invoke-kv/invoke-kvd.conf")
    old, old_jobs = collect(context), backup_secrets(context)

    with lab.vault() as password:
        vault = ("--vault-password-file", password)
        pki = Path(lab.inventory, "pki/lab")
        keys = (pki / "ca.key", pki / "node-1.key")
        run("ansible-vault", "encrypt", *vault, *keys, *Path(lab.inventory).glob("secrets/lab/*"))
        unchanged(context, *vault)
        (pki / "node-2.pem").unlink()  # The next playbook must sign with the encrypted CA key.
        new = rotate_under_load(context, old, vault)
        assert (pki / "node-2.pem").exists()
        run("ansible-vault", "decrypt", *vault, *keys)

    for user, secret in {**old, **old_jobs}.items():
        done = cli_as(host, user, secret, "get", "a")
        assert "WRONGPASS" in done.stderr, (user, done)
    assert journal(context, "action=login target=oncall", "-p", "warning")
    assert not journal(context, "level=info", "-p", "warning")
    check_fatal_error_is_visible(context)
    check_backup(context)
    check_deletion_is_traceable(context, new["oncall"])
    texts = "".join(lab.outputs + [each.journal() for each in lab.hosts.values()])
    for secrets in (old, new, old_jobs, backup_secrets(context)):
        assert not [user for user, secret in secrets.items() if secret[-32:] in texts]

    host.cli("credential", "revoke", "prometheus")
    assert "WARNING: The secret in" in context.play("site.yml")
    replacement = Path(lab.inventory, "secrets/lab/prometheus.secret").read_text()
    assert id_of(replacement) in host.cli("credential", "list")

    context.inventory(1, 2, 3)
    context.play("site.yml")
    host.cli("backup", "--forget", "/etc/invoke-kv/backup.conf")
    context.wait_healthy()
