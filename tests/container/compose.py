"""Runs the Compose files, as Docker Compose resolves them."""

import json
import os
import re
import shutil
import textwrap
from unittest import SkipTest

from checks import ADMIN, check_http, create_project, read, start_staggered, wait_healthy, write
from runtime import ROOT, Container, Spec, attempt, output_of, say

FILES = ROOT / "packaging/container"


def resolve(file, **variables):
    for tool in (["docker-compose"], ["docker", "compose"]):
        if shutil.which(tool[0]) and "--format" in attempt(*tool, "config", "--help").stdout:
            command = (*tool, "--project-name=test", "--file", file, "config", "--format=json")
            return attempt(*command, env={"PATH": os.environ["PATH"], **variables})
    raise SkipTest("needs Docker Compose 2 or later")


class Project:
    def __init__(self, engine, file, **variables):
        self.engine = engine
        self.model = json.loads(output_of(resolve(file, **variables)))
        self.services = self.model["services"]
        self.containers = [engine.create(name, name) for name in self.services]
        for container in self.containers:
            self.recreate(container)
            for port in self.services[container.name]["ports"]:
                target = port["target"]
                engine.publish(self.published(container, target), (container.address, target))

    def published(self, container, target):
        (port,) = (p for p in self.services[container.name]["ports"] if p["target"] == target)
        return port["host_ip"], int(port["published"])

    def new_volume(self, target):
        """As in Docker, a volume inherits the owner and mode of its mount point in the image."""
        status = os.stat(f"{self.engine.image.root}{target}")
        return self.engine.new_directory(status.st_uid, status.st_gid, status.st_mode)

    def recreate(self, container):
        """Stops the container, and gives it new volumes."""
        service = self.services[container.name]
        mounts = [(self.new_volume(v["target"]), v["target"], False) for v in service["volumes"]]
        for secret in service.get("secrets", []):
            name = secret["source"]
            mounts.append((self.model["secrets"][name]["file"], f"/run/secrets/{name}", True))
        container.stop()
        container.spec = Spec(
            dict(service["environment"]), service.get("user", ""), service.get("entrypoint"),
            mounts, service["tmpfs"], service["read_only"],
        )  # fmt: skip

    def is_healthy(self, container):
        kind, *command = self.services[container.name]["healthcheck"]["test"]
        assert kind == "CMD"
        return container.execute(*command).returncode == 0

    def wait(self):
        self.engine.wait_for(lambda: all(map(self.is_healthy, self.containers)), "health checks")
        wait_healthy(self.containers[0])


def check_bootstrap(project):
    start_staggered(project.containers, project.is_healthy)
    token = create_project(project.containers[0])
    for container in project.containers:
        for host in ("127.0.0.1", "localhost"):
            check_http(project.published(container, 7301), host, token)
        check_http((container.address, 7301), container.name, token)
    say("    the nodes start, and serve HTTP to the host and to other services")


def check_backup_and_restore(project):
    target = "/var/backups/invoke-kv"
    mount = (project.new_volume(target), target, False)
    (mount[0] / "secret").write_text(ADMIN)
    servers = ",".join("%s:%d" % project.published(each, 7101) for each in project.containers)
    outside = Container(project.engine, "host", None)
    outside.spec = Spec(mounts=[mount])
    login = ("--server", servers, "--user", "admin", "--secret-file", f"{target}/secret")
    output_of(outside.run("invoke-kv", *login, "backup", f"{target}/first"))
    write(project.containers[0], "overwritten")

    for container in project.containers:
        project.recreate(container)
        container.spec.mounts.append(mount)
    first = project.containers[0]
    first.spec.environment["KV_RESTORE_FROM"] = f"{target}/missing"
    assert first.run().returncode != 0
    for container in project.containers:
        container.spec.environment["KV_RESTORE_FROM"] = f"{target}/first"
        container.start()
    project.wait()
    assert read(first) == "hello"
    say("    a backup through the published ports is restored")


def single(engine):
    """compose.single.yaml: HTTP, a restart, a backup and a restore"""
    assert "KV_ADMIN_SECRET" in resolve(FILES / "compose.single.yaml").stderr
    project = Project(engine, FILES / "compose.single.yaml", KV_ADMIN_SECRET=ADMIN)
    check_bootstrap(project)
    (node,) = project.containers
    assert node.stop(grace_s=60) == 0
    node.start()
    project.wait()
    assert read(node) == "hello" and ADMIN not in node.log()
    check_backup_and_restore(project)


def secret_file(engine):
    """compose.single.yaml with its secret in a file, as docs/containers.md describes it"""
    manual = (ROOT / "docs/containers.md").read_text()
    changes = textwrap.dedent(re.findall(r"(?m)^    services:\n(?:    .*\n)+", manual)[0])
    shipped = (FILES / "compose.single.yaml").read_text()
    (engine.directory / "base.yaml").write_text(re.sub(r".*KV_ADMIN_SECRET:.*\n", "", shipped))
    (engine.directory / "changes.yaml").write_text(changes)
    (engine.directory / "all.yaml").write_text("include: [{path: [base.yaml, changes.yaml]}]")
    secret = engine.directory / "secrets/kv-admin"
    secret.parent.mkdir(mode=0o700)
    secret.write_text(ADMIN + "\n")
    os.chown(secret, 1000, 1000)
    secret.chmod(0o600)
    project = Project(engine, engine.directory / "all.yaml")
    refused = project.containers[0].run()
    assert refused.returncode == 78 and "must be readable by user" in refused.stderr, refused
    secret.chmod(0o644)
    check_bootstrap(project)


def cluster(engine):
    """compose.yaml: a staggered bootstrap, HTTP, a lost volume, a backup and a restore"""
    project = Project(engine, FILES / "compose.yaml", KV_ADMIN_SECRET=ADMIN)
    check_bootstrap(project)
    for container in project.containers:
        container.stop()
    project.recreate(project.containers[0])
    start_staggered(project.containers, project.is_healthy)
    assert read(project.containers[0]) == "hello"
    say("    a node that lost its volume replaces itself even if it starts first")
    check_backup_and_restore(project)
