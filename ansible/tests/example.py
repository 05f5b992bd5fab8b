"""Runs every playbook with the example inventory as it is shipped.

The other steps generate their inventories and enable optional features, so they cannot notice that
a playbook depends on such a feature. Here the lab adapts to the inventory: its isolated hosts get
the example's addresses, and an SSH configuration maps the example's host names to them.
The first host, which runs the tasks for the whole cluster, and the added one have Debian 13.
"""

import json
import re
import shutil
import subprocess
import time
from pathlib import Path

from context import Context
from lab import PREFIX, ROOT, Host, run
from releases import install, version_of
from upgrades import package_versions, renamed

PLAYBOOKS = Path(ROOT, "ansible")


class Example:
    """A copy of the example inventory, and the hosts that it describes."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.directory = Path(context.lab.directory, "example")
        self.variables = self.directory / "group_vars/invoke_kv.yml"
        self.played: set[str] = set()
        shutil.copytree(PLAYBOOKS / "inventory/example", self.directory)
        lines = [f"IdentityFile {context.lab.key}", f"UserKnownHostsFile {context.lab.known_hosts}"]
        lines += [f"Host kv{n}.example.org\nHostName {PREFIX}.{n}" for n in (1, 2, 3, 4)]
        self.ssh_config = Path(context.lab.directory, "ssh_config")
        self.ssh_config.write_text("\n".join(lines) + "\n")

    def __enter__(self) -> "Example":
        return self

    def __exit__(self, error_type: object, *_details: object) -> None:
        if error_type is not None:
            self.context.explain()
        for number in list(self.context.lab.hosts):
            self.remove_host(number)
        shutil.rmtree(self.directory)

    def uncomment(self, *names: str) -> None:
        pattern = f"# (?=invoke_kv_(?:{'|'.join(names)}):)"
        text, n_found = re.subn(pattern, "", self.variables.read_text())
        assert n_found == len(names), names
        self.variables.write_text(text)

    def add_host(self, number: int, suite: str = "") -> None:
        suite = suite or ("trixie" if number in (1, 4) else "bookworm")
        self.context.lab.add_hosts(number, suite=suite)
        hosts = (self.directory / "hosts.yml").read_text()
        address = re.findall(r"invoke_kv_address: (\S+)", hosts)[number - 1]
        self.context.host(number).execute("ip", "address", "add", f"{address}/12", "dev", "eth0")

    def remove_host(self, number: int) -> None:
        self.context.lab.remove_host(number)
        self.context.lab.forget(number)

    def play(self, name: str, *variables: str, fails: bool = False, tags: str = "") -> str:
        started = time.monotonic()
        arguments = [f"--ssh-common-args=-F {self.ssh_config}"]
        arguments += [f"--extra-vars={variable}" for variable in variables]
        arguments += [f"--tags={tags}"] if tags else []
        inventory = str(self.directory / "hosts.yml")
        output: str = self.context.play(name, *arguments, inventory=inventory, fails=fails)
        self.played.add(name)
        self.context.say(f"    {' '.join((name, *variables))}: {time.monotonic() - started:.0f} s")
        return output

    def secrets(self) -> dict[str, str]:
        return {path.name: path.read_text() for path in self.directory.glob("secrets/prod/*")}


def accepts(host: Host, file_name: str, secret: str) -> bool:
    Path(host.root, "root/secret").write_text(secret)
    user, kind = file_name.split(".")
    login = ["--token-file"] if kind == "token" else ["--user", user, "--secret-file"]
    server = ["--server", "rediss://10.0.0.1:7101", "--ca-file", "/etc/invoke-kv/tls/ca.pem"]
    command = ["invoke-kv", *server, "--project", "app", *login, "/root/secret", "get", "greeting"]
    done = host.execute(*command, check=False)
    assert done.returncode == 0 or "WRONGPASS" in done.stderr, done
    return bool(done.returncode == 0)


def check_rotation(example: Example) -> None:
    host, old = example.context.host(1), example.secrets()
    assert set(old) == {"admin.secret", "service.secret", "app.token"}, set(old)
    example.play("rotate-credentials.yml", "step=issue")
    assert all(accepts(host, name, secret) for name, secret in old.items())
    example.play("rotate-credentials.yml", "step=revoke")
    new = example.secrets()
    assert set(new) == set(old), set(new)
    for name in old:
        assert accepts(host, name, new[name]) and not accepts(host, name, old[name]), name

    certificate = Path(host.root, "etc/invoke-kv/tls/node.pem")
    before = certificate.read_text()
    example.play("rotate-certs.yml")
    assert certificate.read_text() != before


def check_misfit(example: Example, playbook: str, field: tuple[str, str], cause: str) -> None:
    context = example.context
    package = renamed(context, context.packages[0], "95.0-1", {"DEBIAN/control": field})
    output = example.play(playbook, json.dumps({"invoke_kv_package_files": [package]}), fails=True)
    assert output.count("The package does not fit") == 3 and output.count(cause) == 3, output


def check_upgrade(example: Example) -> None:
    context = example.context
    newer_glibc = ("\nDepends: ", "\nDepends: libc6 (>= 9), ")
    check_misfit(example, "upgrade.yml", newer_glibc, "the package needs libc6 (>= 9)")
    older = renamed(context, context.packages[0], "0.0.2-1")
    install(context.host(1), older)
    shutil.copy(older, Path(context.host(1).root, "var/cache/invoke-kv"))  # for a rollback
    example.play("upgrade.yml")
    assert set(package_versions(context).values()) == {version_of(context.packages[0])}


def check_membership(example: Example) -> None:
    """Adds and removes the read replica that the example has in a comment, and replaces a host."""
    hosts = example.directory / "hosts.yml"
    shipped = hosts.read_text()
    hosts.write_text(re.sub(r"# (?=kv4|  invoke_kv_)", "", shipped))
    example.add_host(4)
    example.play("add-node.yml", "node=kv4.example.org")
    example.context.wait_healthy(nodes=4)
    example.play("remove-node.yml", "node=kv4.example.org")
    hosts.write_text(shipped)
    example.remove_host(4)
    example.context.wait_healthy()

    example.remove_host(2)
    example.add_host(2)
    example.play("replace-node.yml", "node=kv2.example.org")
    example.context.wait_healthy()


def check_restore(example: Example) -> None:
    host = example.context.host(1)
    example.play("backup.yml")
    (backup,) = Path(host.root, "var/backups/invoke-kv").iterdir()
    host.cli("--project", "app", "set", "greeting", "overwritten")
    example.play("restore.yml", "confirm=prod", f"backup={backup}")
    assert host.cli("--project", "app", "get", "greeting").strip() == "hello"


def check_load_balancer(example: Example) -> None:
    """Enables the example's settings for a load balancer, and runs haproxy.cfg as it is shipped."""
    example.uncomment("http_listen", "certificate_names")
    example.play("site.yml")
    balancer, hub = "10.0.0.9", ["ip", "netns", "exec", example.context.lab.hub]
    run(*hub, "ip", "address", "add", f"{balancer}/12", "dev", "bridge")
    ca = Path(example.context.host(1).root, "etc/invoke-kv/tls/ca.pem")
    login = ["--user", "app", "--pass", example.secrets()["app.token"].strip(), "--no-auth-warning"]
    redis_cli = ["redis-cli", "-h", balancer, "-p", "7101", "--tls", "--cacert", str(ca), *login]
    curl = ["curl", "--fail", "--noproxy", "*", "--cacert", str(ca)]
    curl += ["--resolve", f"kv.example.org:7301:{balancer}"]
    with subprocess.Popen([*hub, "haproxy", "-f", f"{ROOT}/packaging/haproxy.cfg"]) as haproxy:
        try:
            time.sleep(5)  # HAProxy considers a node healthy until its checks have failed.
            reply = run(*hub, *redis_cli, "GET", "greeting")
            assert reply.strip() == "hello", reply
            run(*hub, *curl, "https://kv.example.org:7301/readyz")
        finally:
            haproxy.terminate()


def check_proc(host: Host) -> None:
    """The node needs these files to recognize an out-of-memory kill."""
    pid = host.execute("systemctl", "show", "-p", "MainPID", "--value", "invoke-kv").strip()
    for name in ("vmstat", "sys/kernel/random/boot_id"):
        assert host.execute("cat", f"/proc/{pid}/root/proc/{name}")


def step_example(context: Context) -> None:
    """every playbook works with the example inventory as it is shipped"""
    with Example(context) as example:
        for number in (1, 2, 3):
            example.add_host(number)
        other_architecture = ("Architecture: ", "Architecture: hurd-")
        check_misfit(example, "site.yml", other_architecture, "was built for hurd-")
        assert "The cluster prod is ready" in example.play("site.yml")
        context.host(1).cli("--project", "app", "set", "greeting", "hello")
        check_proc(context.host(1))
        check_rotation(example)
        check_upgrade(example)
        check_membership(example)
        check_restore(example)
        check_load_balancer(example)
        example.play("status.yml")
        untested = {path.name for path in PLAYBOOKS.glob("*.yml")} - example.played
        assert not untested, f"add these playbooks to this step: {untested}"
