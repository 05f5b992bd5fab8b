"""Follows the example inventory's comments on backups and monitoring, and loses the controller."""

import re
import shutil
import textwrap
import time
from contextlib import ExitStack
from pathlib import Path

from context import Context
from example import PLAYBOOKS, Example, accepts
from lab import ROOT, run

NODES = (1, 2, 3)
TARGET = "/mnt/backups/invoke-kv"


def deploy(example: Example) -> None:
    """The directory belongs to root, as any does before the first run has created the user."""
    lab = example.context.lab
    lab.shared[TARGET] = Path(lab.directory, "shared")
    lab.shared[TARGET].mkdir()
    for number in NODES:
        example.add_host(number)
    example.uncomment("uid", "http_listen", "prometheus_targets_file")
    text = example.variables.read_text()
    example.variables.write_text(re.sub(f"# (?=invoke_kv_backup_target: {TARGET})", "", text))
    example.play("site.yml")
    assert "10.0.0.3:7301" in (example.directory / "prometheus-targets.yml").read_text()


def check_backups(context: Context) -> None:
    """Every host can use what another one has written."""
    deadline = time.monotonic() + 120
    settings = "/etc/invoke-kv/backup.conf"
    while " unverified " not in context.host(1).cli("backup", "--list", settings):
        if " verified " in context.host(1).cli("backup", "--list", settings):
            break  # The hourly timer was faster.
        assert time.monotonic() < deadline, "the archiver took no base backup"
        time.sleep(1)
    for number in NODES:
        context.host(number).execute("systemctl", "start", "invoke-kv-backup")
    assert " verified " in context.host(1).cli("backup", "--list", settings)
    assert context.wait_healthy()["problems"] == []


def check_new_host(example: Example) -> None:
    """A replacement can use the directory, although its system would choose another user ID."""
    example.remove_host(2)
    example.add_host(2, "trixie")
    example.play("replace-node.yml", "node=kv2.example.org")
    assert example.context.host(2).execute("id", "-u", "invoke-kv").strip() == "7101"


def check_lost_controller(example: Example) -> None:
    """Runs the commands of the runbook, and keeps only what its first step writes by hand."""
    context, old = example.context, example.secrets()
    old_ca = (example.directory / "pki/prod/ca.pem").read_text()
    for name in ("pki", "secrets"):
        shutil.rmtree(example.directory / name)
    runbook = Path(ROOT, "docs/runbook.md").read_text()
    section = runbook.split("## The control machine is lost\n")[1].split("\n## ")[0]
    copy, *playbooks = map(textwrap.dedent, re.findall(r"(?<=\n\n)((?: {4,}.*\n)+)", section))
    script = f"export ANSIBLE_SSH_ARGS='-F {example.ssh_config}'\n"
    script += f"export ANSIBLE_HOME={context.lab.directory}/home\n"
    script += copy.replace("/srv/kv", str(example.directory))
    run(*context.lab.in_hub("bash", "-ec", script), cwd=PLAYBOOKS, input="")
    for command in playbooks:
        name, *options = command.split()[3:]
        options.append(f"--ssh-common-args=-F {example.ssh_config}")
        output = context.play(name, *options, inventory=str(example.directory / "hosts.yml"))
        if "--diff" in options:
            changed = set(re.findall(r"(?m)^\+\+\+ after: (/etc/\S+)", output))
            assert changed == {"/etc/invoke-kv/tls/ca.pem"}, output
    new_ca = (example.directory / "pki/prod/ca.pem").read_text()
    for number in NODES:
        trusted = Path(context.host(number).root, "etc/invoke-kv/tls/ca.pem").read_text()
        assert trusted == new_ca != old_ca
    for name in ("admin.secret", "service.secret", "app.token"):
        assert accepts(context.host(1), name, old[name]), name


def step_first_day(context: Context) -> None:
    """the example's backups and monitoring work at once, and a lost controller is rebuilt"""
    with Example(context) as example, ExitStack() as cleanup:
        cleanup.callback(context.lab.shared.clear)
        deploy(example)
        context.host(1).cli("--project", "app", "set", "greeting", "hello")
        check_backups(context)
        check_lost_controller(example)
        for number in NODES:
            journal = context.host(number).journal()
            assert journal.count("event=starting") == 1, journal
            assert "require a restart" not in journal, journal
        check_new_host(example)
