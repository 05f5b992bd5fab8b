"""Runs containers in Linux namespaces, in place of a container engine.

The test process is their host. It has a private network, and cannot resolve their names.
"""

import contextlib
import ctypes
import os
import select
import shlex
import signal
import socket
import socketserver
import subprocess
import tempfile
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from unittest import SkipTest

ROOT = Path(__file__).resolve().parents[2]
PREVIOUS_RELEASE = "2cf15cd1"
NETWORK = "10.94.7"
HOST = f"{NETWORK}.254"
NETWORK_6 = "fd94:7:"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
STARTED = time.monotonic()


def say(text):
    print(f"[{time.monotonic() - STARTED:4.0f} s] {text}", flush=True)


def attempt(*command, timeout_s=1800, **options):
    words = [str(word) for word in command]
    return subprocess.run(words, capture_output=True, text=True, timeout=timeout_s, **options)


def output_of(done):
    assert done.returncode == 0, f"{done.args[-8:]}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout.strip()


def run(*command, **options):
    return output_of(attempt(*command, **options))


def released_file(name, directory="packaging/container"):
    """Returns the text that a file had in the previous release."""
    if attempt("git", "-C", ROOT, "cat-file", "-e", PREVIOUS_RELEASE).returncode != 0:
        raise SkipTest("the previous release is not in the git history")
    return run("git", "-C", ROOT, "show", f"{PREVIOUS_RELEASE}:{directory}/{name}")


def released_server():
    """Returns a mount that replaces the image's server with that of the previous release."""
    return run(ROOT / "scripts/lib/build-release", PREVIOUS_RELEASE), "/usr/bin/invoke-kvd", True


def unshare(flag):
    if ctypes.CDLL(None, use_errno=True).unshare(flag) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a namespace")


def isolate_mounts():
    unshare(CLONE_NEWNS)
    run("mount", "--make-rprivate", "/")


def isolate_network():
    unshare(CLONE_NEWNET)
    run("mount", "--mkdir", "-t", "tmpfs", "tmpfs", "/run/netns")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "br0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{HOST}/24", "dev", "br0")
    run("ip", "address", "add", f"{NETWORK_6}:254/64", "dev", "br0", "nodad")


class PublishedPort(socketserver.ThreadingTCPServer):
    """Forwards a port of the host to a container, as docker-proxy does."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, address, target):
        super().__init__(address, socketserver.BaseRequestHandler)
        self.target = target
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError), socket.create_connection(self.target) as upstream:
            while True:
                for source in select.select([request, upstream], [], [])[0]:
                    data = source.recv(65536)
                    if not data:
                        return
                    (upstream if source is request else request).sendall(data)


@dataclass
class Spec:
    """What a Compose service or a pod adds to the image."""

    environment: dict = field(default_factory=dict)
    user: str = ""
    command: list = field(default_factory=list)
    mounts: list = field(default_factory=list)  # (source, target, is read-only)
    tmpfs: list = field(default_factory=list)
    read_only: bool = True
    memory_bytes: int = 0  # RLIMIT_DATA stands in for the limit of a cgroup.


class Container:
    def __init__(self, engine, name, address):
        self.engine, self.name, self.address = engine, name, address
        self.directory = engine.new_directory()
        self.spec = Spec()
        self.process = None
        self.is_supervised = False
        (self.directory / "log").touch()

    def _environment(self):
        defaults = dict(line.split("=", 1) for line in self.engine.image.config["Env"])
        return {**defaults, **self.spec.environment}

    def _user(self):
        return self.spec.user or self.engine.image.config["User"]

    def _command(self, words):
        spec, layers = self.spec, f"lowerdir={self.engine.image.root},upperdir=upper,workdir=work"
        mounts = [(f"/dev/{name}", f"/dev/{name}", False) for name in ("null", "urandom")]
        mounts += [(self.engine.hosts, "/etc/hosts", True)] if self.address else []
        lines = [
            f"mount --mkdir -t tmpfs tmpfs {self.directory}/layer; cd {self.directory}/layer",
            f"mkdir upper work root; mount -t overlay overlay root -o {layers}",
            f"mount -t proc proc root/proc; hostname {self.name}",
            *(f"mount --mkdir -t tmpfs tmpfs root{target}" for target in spec.tmpfs),
        ]
        for source, target, read_only in mounts + spec.mounts:
            create = "mkdir -p" if os.path.isdir(source) else "install -D /dev/null"
            lines.append(f"{create} root{target}")
            lines.append(f"mount -o bind,{'ro' if read_only else 'rw'} {source} root{target}")
        lines += ["mount -o remount,bind,ro root"] if spec.read_only else []
        lines.append(f"exec chroot --userspec={self._user()} root {shlex.join(words)}")
        network = ["nsenter", f"--net=/run/netns/{self.address}"] if self.address else []
        namespaces = ["unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child"]
        limit = ["prlimit", f"--data={spec.memory_bytes}"] if spec.memory_bytes else []
        return [*limit, *network, *namespaces, "sh", "-ec", "\n".join(lines)]

    def _entrypoint(self):
        return self.spec.command or self.engine.image.config["Entrypoint"]

    def run(self, *arguments):
        """Runs the container to its end."""
        command = self._command([*self._entrypoint(), *arguments])
        return attempt(*command, env=self._environment(), timeout_s=300)

    def start(self):
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(
                self._command(self._entrypoint()), env=self._environment(),
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip
        self.is_supervised = True
        while self.process.poll() is None and not self._has_entered_image():
            time.sleep(0.05)

    def _init(self):
        """Returns the ID of the container's first process, or None."""
        with contextlib.suppress(OSError, ValueError):
            pid = self.process.pid
            return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())

    def _has_entered_image(self):
        return os.path.exists(f"/proc/{self._init()}/root/usr/bin/invoke-kv-start")

    def execute(self, *words):
        user, group = self._user().split(":")
        enter = ["nsenter", f"--target={self._init()}", "--all", "--root", "--wd"]
        enter += [f"--setuid={user}", f"--setgid={group}"]
        return attempt(*enter, *words, env=self._environment(), timeout_s=300)

    def cli(self, *words):
        return output_of(self.execute("invoke-kv", *words))

    def stop(self, grace_s=None):
        """Sends the image's stop signal, or SIGKILL without a grace period. Returns the status."""
        self.is_supervised = False
        if self.process is None:
            return None
        name = self.engine.image.config["StopSignal"] if grace_s else "SIGKILL"
        if self.process.poll() is None and (pid := self._init()):
            os.kill(pid, signal.Signals[name])
        return self.process.wait(grace_s or 60)

    def log(self):
        return (self.directory / "log").read_text(errors="replace")


class Engine(contextlib.ExitStack):
    """The containers of one scenario. Leaving the context removes them."""

    def __init__(self, image, directory):
        super().__init__()
        self.image = image
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        self.containers = []
        self.is_ipv6 = False  # whether new containers get an IPv6 address instead of an IPv4 one
        self.hosts = self.directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.hosts.chmod(0o644)

    def new_directory(self, user=0, group=0, mode=0o755):
        path = Path(tempfile.mkdtemp(dir=self.directory))
        os.chown(path, user, group)
        path.chmod(mode)
        return path

    def create(self, name, *dns_names):
        number = len(self.containers) + 1
        address, link = f"{NETWORK}.{number}", f"veth{number}"
        address = f"{NETWORK_6}:{number}" if self.is_ipv6 else address
        prefix = "64 nodad" if self.is_ipv6 else "24"
        run("ip", "netns", "add", address)
        self.callback(run, "ip", "netns", "delete", address)
        peer = ("peer", "name", "eth0", "address", f"02:00:00:00:01:{number:02x}", "netns", address)
        run("ip", "link", "add", link, "master", "br0", "up", "type", "veth", *peer)
        self.callback(run, "ip", "link", "delete", link)
        setup = f"address add {address}/{prefix} dev eth0\nlink set eth0 up\nlink set lo up\n"
        run("ip", "-n", address, "-batch", "-", input=setup)
        with open(self.hosts, "a", encoding="ascii") as hosts:
            hosts.writelines(f"{address} {dns_name}\n" for dns_name in dns_names)
        container = Container(self, name, address)
        self.containers.append(container)
        self.callback(container.stop)
        return container

    def publish(self, address, target):
        self.callback(self.enter_context(PublishedPort(address, target)).shutdown)

    def wait_for(self, condition, what, timeout_s=120):
        """Meanwhile, restarts the containers that have exited."""
        deadline = time.monotonic() + timeout_s
        while not condition():
            assert time.monotonic() < deadline, f"waited {timeout_s} s for {what}"
            time.sleep(0.5)
            for container in self.containers:
                if container.is_supervised and container.process.poll() is not None:
                    container.start()
