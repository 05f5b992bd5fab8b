"""Runs the Compose files, as Docker Compose resolves them."""

import json
import os
import re
import shutil
import textwrap
from unittest import SkipTest

from checks import (
    ADMIN, check_http, check_memory, create_project, read, start_staggered, wait_healthy, write,
)  # fmt: skip
from runtime import (
    ROOT, Container, Spec, attempt, output_of, released_file, released_server, run, say,
)  # fmt: skip

FILES = ROOT / "packaging/container"
DATA, BACKUPS = "/var/lib/invoke-kv", "/var/backups/invoke-kv"
SETTINGS = "/etc/invoke-kv/backup.conf"


def resolve(file, **variables):
    for tool in (["docker-compose"], ["docker", "compose"]):
        if shutil.which(tool[0]) and "--format" in attempt(*tool, "config", "--help").stdout:
            command = (*tool, "--project-name=test", "--file", file, "config", "--format=json")
            return attempt(*command, env={"PATH": os.environ["PATH"], **variables})
    raise SkipTest("needs Docker Compose 2 or later")


class Project:
    def __init__(self, engine, file, **variables):
        self.engine = engine
        self.volumes = {}  # name -> directory
        self.load(file, **variables)
        self.containers = [engine.create(name, name) for name in self.services]
        for container in self.containers:
            self.recreate(container)
            for port in self.services[container.name]["ports"]:
                target = port["target"]
                engine.publish(self.published(container, target), (container.address, target))

    def load(self, file, **variables):
        self.model = json.loads(output_of(resolve(file, **variables)))
        self.services = self.model["services"]

    def published(self, container, target):
        (port,) = (p for p in self.services[container.name]["ports"] if p["target"] == target)
        return port["host_ip"], int(port["published"])

    def new_volume(self, target):
        """As in Docker, a volume inherits the owner and mode of its mount point in the image."""
        status = os.stat(f"{self.engine.image.root}{target}")
        return self.engine.new_directory(status.st_uid, status.st_gid, status.st_mode)

    def recreate(self, container, lose_data=False):
        """Stops the container, and configures it from the loaded file."""
        service = self.services[container.name]
        mounts = []
        for volume in service["volumes"]:
            target = volume["target"]
            name = volume.get("source", container.name + target)
            if name not in self.volumes or (lose_data and target == DATA):
                self.volumes[name] = self.new_volume(target)
            mounts.append((self.volumes[name], target, False))
        for secret in service.get("secrets", []):
            name = secret["source"]
            mounts.append((self.model["secrets"][name]["file"], f"/run/secrets/{name}", True))
        container.stop()
        entrypoint = service.get("entrypoint") or self.engine.image.config["Entrypoint"]
        container.spec = Spec(
            dict(service["environment"]), service.get("user", ""),
            entrypoint + (service.get("command") or []),
            mounts, service.get("tmpfs", []), service["read_only"],
            int(service.get("mem_limit", 0)),
        )  # fmt: skip

    def is_healthy(self, container):
        kind, *command = self.services[container.name]["healthcheck"]["test"]
        assert kind == "CMD"
        return container.execute(*command).returncode == 0

    def up(self, file, **variables):
        self.load(file, **variables)
        for container in self.containers:
            self.recreate(container)
            container.start()
        self.wait()

    def wait(self):
        self.engine.wait_for(lambda: all(map(self.is_healthy, self.containers)), "health checks")
        wait_healthy(self.containers[0])


def check_nodejs(project, token):
    """The package works over HTTP, its only transport on macOS and Windows."""
    program = """
        const [library, nodes, secret] = process.argv.slice(1);
        require(library).connect({ nodes, user: 'shop', secret }).then(async (store) => {
          console.log(await store.project('shop').has('greeting'));
          await store.close();
        });"""
    urls = ",".join("http://%s:%d" % project.published(each, 7301) for each in project.containers)
    assert run("node", "--eval", program, ROOT / "client/nodejs", urls, token) == "true"


def check_bootstrap(project):
    start_staggered(project.containers, project.is_healthy)
    check_memory(project.containers)
    token = create_project(project.containers[0])
    for container in project.containers:
        for host in ("127.0.0.1", "localhost"):
            check_http(project.published(container, 7301), host, token)
        check_http((container.address, 7301), container.name, token)
    check_nodejs(project, token)
    say("    the nodes start, and serve HTTP to the host and to other services")


def check_backup_and_restore(project):
    first = project.containers[0]
    mount = (project.volumes["kv-backups"], BACKUPS, False)
    (mount[0] / "secret").write_text(ADMIN)
    servers = ",".join("%s:%d" % project.published(each, 7101) for each in project.containers)
    outside = Container(project.engine, "host", None)
    outside.spec = Spec(mounts=[mount])
    login = ("--server", servers, "--user", "admin", "--secret-file", f"{BACKUPS}/secret")
    output_of(outside.run("invoke-kv", *login, "backup", f"{BACKUPS}/first"))
    write(first, "overwritten")
    first.cli("backup", f"{BACKUPS}/second")
    first.cli("project", "restore", f"{BACKUPS}/second", "shop", "copy")
    assert first.cli("--project", "copy", "get", "greeting") == "overwritten"

    for container in project.containers:
        project.recreate(container, lose_data=True)
    first.spec.environment["KV_RESTORE_FROM"] = f"{BACKUPS}/missing"
    assert first.run().returncode != 0
    for container in project.containers:
        container.spec.environment["KV_RESTORE_FROM"] = f"{BACKUPS}/first"
        container.start()
    project.wait()
    assert read(first) == "hello"
    say("    a backup through the published ports is restored")


def check_scheduled_backups(project, file):
    engine, first = project.engine, project.containers[0]
    project.load(file, KV_ADMIN_SECRET=ADMIN, COMPOSE_PROFILES="backups")
    jobs = [engine.create(name) for name in ("kv-backup", "kv-archiver")]
    for job in jobs:
        project.recreate(job)
        job.start()

    def output(*command):
        return first.execute(*command).stdout

    engine.wait_for(
        lambda: " verified " in output("invoke-kv", "backup", "--list", SETTINGS), "a backup"
    )
    write(first, "only in the archive")
    export = ("invoke-kvd", "restore", SETTINGS, "--until", "latest", "--project", "shop")
    config = ("--config", "/etc/invoke-kv/invoke-kvd.conf")
    engine.wait_for(lambda: "only in the archive" in output(*export, *config), "the archiver")
    assert [job.stop(grace_s=10) for job in jobs] == [0, 0]
    for container in project.containers:
        project.recreate(container, lose_data=True)
    for container in project.containers:
        container.spec.environment.update(KV_RESTORE_FROM=SETTINGS, KV_RESTORE_UNTIL="latest")
        container.start()
    project.wait()
    assert read(first) == "only in the archive"
    say("    a scheduled backup and the archive are restored")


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
    assert sum("build" in service for service in project.services.values()) == 1
    check_bootstrap(project)
    for container in project.containers:
        container.stop()
    project.recreate(project.containers[0], lose_data=True)
    start_staggered(project.containers, project.is_healthy)
    assert read(project.containers[0]) == "hello"
    say("    a node that lost its volume replaces itself even if it starts first")
    check_backup_and_restore(project)
    check_scheduled_backups(project, FILES / "compose.yaml")


def backups(engine):
    """compose.single.yaml with the profile `backups`"""
    project = Project(engine, FILES / "compose.single.yaml", KV_ADMIN_SECRET=ADMIN)
    project.up(FILES / "compose.single.yaml", KV_ADMIN_SECRET=ADMIN)
    create_project(project.containers[0])
    check_scheduled_backups(project, FILES / "compose.single.yaml")


def released(engine):
    """compose.yaml: the previous release's volumes, first without a secret and then with one"""
    previous = engine.directory / "compose.yaml"
    previous.write_text(released_file("compose.yaml"))
    project = Project(engine, previous)
    first = project.containers[0]
    for container in project.containers:
        container.spec.mounts.append(released_server())
        container.start()
    wait_healthy(first)

    def anonymous(*command):
        host, port = project.published(first, 7101)
        return attempt("redis-cli", "-h", host, "-p", port, *command).stdout.strip()

    assert anonymous("SET", "greeting", "hello") == "OK"
    project.up(FILES / "compose.yaml")
    assert anonymous("GET", "greeting") == first.cli("get", "greeting") == "hello"
    say("    without a secret, clients still need no password")

    project.up(FILES / "compose.yaml", KV_ADMIN_SECRET=ADMIN)
    assert anonymous("GET", "greeting").startswith("NOAUTH")
    assert first.cli("get", "greeting") == "hello"
    project.load(FILES / "compose.yaml")
    project.recreate(first)
    refused = first.run()
    assert refused.returncode == 78 and "last used with a secret" in refused.stderr, refused
    first.spec.environment["INVOKE_KVD_AUTH"] = "off"
    first.start()
    engine.wait_for(lambda: anonymous("GET", "greeting") == "hello", "access without a password")
    say("    a secret enables authentication, and only an explicit setting disables it")
