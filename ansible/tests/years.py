"""Takes a deployment through the years, in which the operator does only what the manual asks.

The test learns of every expiry from the shipped alerts. If one is missing or late, the clocks move
past that date, and the checks of the service fail.
"""

import json
import os
import re
import shutil
from contextlib import ExitStack
from pathlib import Path

from clocks import DAY_S, Clocks
from context import Context
from example import Example
from lab import ROOT, Host, run
from releases import ARCHIVER, BACKUP_CONF, NODE_CONF, wait_until

YEAR = 365
KEEP_MONTHLY = 8
CERTIFICATE_ALERT, CA_ALERT = "InvokeKvCertificateExpires", "InvokeKvCaExpires"
CLI, SERVER = "/usr/local/bin/invoke-kv", "/usr/local/bin/invoke-kvd"
AS_SERVICE_USER = ("runuser", "-u", "invoke-kv", "--")
SCRAPE = (
    "import urllib.request as web"
    "; print(web.urlopen('http://127.0.0.1:7301/metrics').read().decode())"
)


def expiry_rules() -> dict[str, tuple[str, int]]:
    """Returns the metric and the days of warning of each shipped alert about an expiry."""
    pattern = r"alert: (\w+)\n +expr: (\w+) - time\(\) < (\d+) \* 86400\n"
    found = re.findall(pattern, Path(ROOT, "monitoring/alerts.yml").read_text())
    return {alert: (metric, int(days)) for alert, metric, days in found}


def share_directory(example: Example, path: str) -> str:
    """Gives all hosts the same directory, as an NFS mount would."""
    shared = example.directory / "shared"
    shared.mkdir()
    shared.chmod(0o777)
    for host in example.context.lab.hosts.values():
        host.power_cut()  # A container sees only the mounts that existed when it booted.
        os.mkdir(host.root + path)
        run("mount", "--bind", shared, host.root + path)
        host.boot()
    return path


class Deployment:
    """Three hosts with backups, and an application that has its own copy of the CA."""

    def __init__(self, example: Example, stack: ExitStack) -> None:
        self.example, self.context = example, example.context
        self.pki = example.directory / "pki/prod"
        for number in (1, 2, 3):
            example.add_host(number, "bookworm")
        self.hosts: list[Host] = list(self.context.lab.hosts.values())
        self.first = self.hosts[0]
        self.clocks = Clocks(self.context.lab, stack)
        self.written: list[int] = []  # the days on which the application wrote a key
        self.backup_dates: list[str] = []
        settings = {
            "invoke_kv_shards": 2,
            "invoke_kv_backup_target": share_directory(example, "/srv/backups"),
            "invoke_kv_backup_keep_monthly": KEEP_MONTHLY,
        }
        with example.variables.open("a") as file:
            file.writelines(f"{name}: {json.dumps(value)}\n" for name, value in settings.items())
        example.play("site.yml")
        self.on_all("stop", "invoke-kv-backup.timer")  # It runs in real time; see check_backups().
        Path(self.first.root, "root/app.token").write_text(example.secrets()["app.token"])
        self.give_clients_the_ca()

    def on_all(self, *words: str) -> None:
        for host in self.hosts:
            host.execute("systemctl", *words)

    def archivers(self) -> list[str]:
        return [host.execute("systemctl", "show", "-p", "MainPID", ARCHIVER) for host in self.hosts]

    def give_clients_the_ca(self) -> None:
        shutil.copy(self.pki / "ca.pem", Path(self.first.root, "root/app-ca.pem"))

    def confirm_the_renewal(self) -> None:
        self.give_clients_the_ca()
        (self.pki / "ca.pem.previous").unlink()
        assert "WARNING: The CA" not in self.example.play("site.yml")

    def application(self, node: int, *words: str) -> str:
        login = ("--ca-file", "/root/app-ca.pem", "--token-file", "/root/app.token")
        server = ("--config", "/dev/null", "--server", f"rediss://10.0.0.{node}:7101")
        return str(self.first.execute(CLI, *server, *login, "--project", "app", *words)).strip()

    def problems(self) -> set[str]:
        status = self.first.execute(CLI, "--json", "cluster", "status", check=False).stdout
        return {problem["code"] for problem in json.loads(status)["details"]}

    def days_until_alerts(self) -> dict[str, float]:
        """An alert fires if its value is negative."""
        pages = "".join(host.execute("python3", "-c", SCRAPE) for host in self.hosts)
        left = {}
        for alert, (metric, days) in expiry_rules().items():
            dates = re.findall(rf"(?m)^{metric}\S* (\d+)$", pages)
            left[alert] = (min(map(int, dates)) - self.clocks.now_s()) / DAY_S - days
        return left

    def firing(self) -> set[str]:
        return {alert for alert, days in self.days_until_alerts().items() if days < 0}

    def move_to(self, day: int) -> None:
        """Cluster time follows a large step only if all nodes restart. Archivers keep running."""
        self.on_all("stop", "invoke-kv")
        self.clocks.set(day)
        self.on_all("reset-failed", "invoke-kv")  # systemd limits the starts in real time
        self.on_all("start", "--no-block", "invoke-kv")
        self.first.execute(CLI, "cluster", "status", "--wait-healthy", "--within", "100s")

    def check_service(self) -> None:
        """Each node accepts new connections, and has every key except those that have expired."""
        day = self.clocks.day
        self.application(1, "set", f"day-{day}", "kept")
        self.application(2, "set", f"session-{day}", "x", "--ttl", "400d")
        self.written.append(day)
        expected = {f"day-{then}" for then in self.written}
        expected |= {f"session-{then}" for then in self.written if day - then < 400}
        for node in (1, 2, 3):
            found = set(self.application(node, "list").split()) - {"archived"}
            assert found == expected, (node, found ^ expected)

    def check_backups(self) -> None:
        """Runs the timer's service, and compares the remaining backups with the retention rules."""

        def listed() -> list[dict[str, str]]:
            lines = self.first.execute(CLI, "backup", "--list", "--json", BACKUP_CONF).splitlines()
            return [json.loads(line) for line in lines]

        def has_todays_backup() -> bool:
            # A run does nothing while the archiver takes a backup, so the timer would try again.
            host.execute("systemctl", "start", "invoke-kv-backup", timeout_s=300)
            verified = [one["begun"] for one in listed() if one["state"] == "proved"]
            return any(begun not in self.backup_dates for begun in verified)

        host = self.hosts[len(self.written) % len(self.hosts)]
        wait_until(has_todays_backup, "a verified backup")
        kept = [one["begun"] for one in listed() if one["state"] == "proved"]
        self.backup_dates = sorted({*self.backup_dates, *kept})
        # With so few backups, the monthly rule keeps all that the daily and weekly rules keep.
        months = {begun[:7]: begun for begun in self.backup_dates}
        days = {begun[:10]: begun for begun in self.backup_dates}
        expected = {*sorted(months.values())[-KEEP_MONTHLY:], *sorted(days.values())[-7:]}
        assert sorted(kept) == sorted(expected), (kept, expected)

    def check_archive(self) -> None:
        """A write after the backup can be restored."""
        value = f"on-day-{self.clocks.day}."
        self.application(3, "set", "archived", value)
        restore = [*AS_SERVICE_USER, SERVER, "restore", BACKUP_CONF, "--until", "latest"]
        restore += ["--project", "app", "--config", NODE_CONF]
        wait_until(lambda: value in self.first.execute(*restore, check=False).stdout, "the archive")

    def check(self, *problems: str) -> None:
        self.check_service()
        self.check_backups()
        self.check_archive()
        wait_until(lambda: self.problems() == set(problems), f"a status with only {problems}")
        self.context.say(f"    day {self.clocks.day}: service, backups and retention are right")


def answer_alerts(deployment: Deployment) -> set[str]:
    """Follows the runbook for each alert that fires, and returns their names."""
    firing = deployment.firing()
    if CERTIFICATE_ALERT in firing:
        assert "certificate_expiring" in deployment.problems()
        deployment.example.play("site.yml")
    if CA_ALERT in firing:
        # The manual also recommends regular runs of site.yml, which must not silence this alert.
        assert "WARNING: The CA" in deployment.example.play("site.yml")
        assert "ca_expiring" in deployment.problems()
        assert "Give them" in deployment.example.play("rotate-certs.yml")
        deployment.application(1, "list")
        assert CA_ALERT in deployment.firing(), "the alert ended before the clients had the CA"
        deployment.confirm_the_renewal()
    assert not deployment.firing()
    return firing


def step_calendar(context: Context) -> None:
    """a deployment serves and backs up for eleven years, with only the work that alerts ask for"""
    with Example(context) as example, ExitStack() as stack:
        deployment = Deployment(example, stack)
        archivers, clocks = deployment.archivers(), deployment.clocks
        ca_alerts = []
        deployment.check()
        while clocks.day < 11 * YEAR:
            next_alert = int(min(deployment.days_until_alerts().values())) + 1
            deployment.move_to(clocks.day + min(YEAR, next_alert))
            if CA_ALERT in answer_alerts(deployment):
                ca_alerts.append(clocks.day)
            deployment.check()
        assert len(ca_alerts) == 1 and ca_alerts[0] > 10 * YEAR - 90, ca_alerts
        assert len(deployment.backup_dates) > KEEP_MONTHLY, "retention had nothing to delete"
        assert deployment.archivers() == archivers, "an archiver has restarted"


def create_old_ca(example: Example) -> None:
    """Earlier playbooks gave the CA the 825 days of a node's certificate."""
    command = (f"{ROOT}/scripts/make-certs", example.directory / "pki/prod", "prod", "")
    run(*command, env={**os.environ, "CA_DAYS": "825", "DAYS": "825"})


def let_the_ca_expire(deployment: Deployment) -> None:
    """Two nodes keep running on their old connections, and the third cannot start again."""
    deployment.clocks.set(deployment.clocks.day + 11 * YEAR)
    last = deployment.hosts[-1]
    assert last.execute("systemctl", "restart", "invoke-kv", check=False).returncode != 0
    assert "expired" in last.execute(CLI, "cluster", "status", check=False).stderr


def step_old_ca(context: Context) -> None:
    """rotate-certs.yml renews the short CA of an existing cluster, and repairs an expired one"""
    with Example(context) as example, ExitStack() as stack:
        create_old_ca(example)
        deployment = Deployment(example, stack)
        archivers, clocks = deployment.archivers(), deployment.clocks
        example.play("rotate-certs.yml")
        deployment.check()  # The application still has the old CA, and the operator forgets it.
        deployment.move_to(825 - 89)
        assert deployment.firing() == {CA_ALERT}
        deployment.check("ca_expiring")
        deployment.confirm_the_renewal()
        assert deployment.days_until_alerts()[CA_ALERT] > 10 * YEAR - 825 - 1

        for variables in ((), ("authority=true",)):
            let_the_ca_expire(deployment)
            assert "rotate-certs.yml" in example.play("site.yml", fails=True)
            key = (deployment.pki / "ca.key").read_text()
            example.play("rotate-certs.yml", *variables)
            assert ((deployment.pki / "ca.key").read_text() != key) == bool(variables)
            deployment.give_clients_the_ca()
            deployment.application(3, "list")
            assert not deployment.firing()
            deployment.move_to(clocks.day + 1)
            deployment.check()
        assert deployment.archivers() == archivers, "an archiver has restarted"
