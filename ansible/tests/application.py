"""The load balancer, the `kv` host and the job worker of the step `production`."""

import json
import os
import select
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from example import Example
from lab import ROOT, run
from releases import wait_until

NAME = "kv.example.org"
PROGRAM = f"{ROOT}/tests/jobs/production_app.mjs"
BALANCER, KV_HOST, WORKER = 4, 5, 6
ADDRESSES = {BALANCER: "10.0.0.4", KV_HOST: "10.0.1.1", WORKER: "10.0.1.2"}


def build() -> None:
    run("npm", "ci", "--no-audit", "--no-fund", cwd=f"{ROOT}/tests/jobs", timeout_s=1200)
    run("npm", "run", "build", cwd=f"{ROOT}/client/nodejs", timeout_s=1200)


class Application:
    """The programs must outlive every fault. Only a new CA restarts one of them."""

    def __init__(self, example: Example, stack: ExitStack) -> None:
        self.context, self.stack = example.context, stack
        self.ca = Path(self.context.lab.directory, "application-ca.pem")
        self.install_ca(example.directory / "pki/prod/ca.pem")
        self.hosts_file = Path(self.context.lab.directory, "hosts")
        self.hosts_file.write_text(f"{ADDRESSES[BALANCER]} {NAME}\n")
        self.environment = {
            "PATH": os.environ["PATH"],
            "KV_HOST": NAME,
            "KV_TOKEN": example.secrets()["app.token"].strip(),
            "KV_SERVICE_SECRET": example.secrets()["service.secret"].strip(),
            "NODE_EXTRA_CA_CERTS": str(self.ca),
        }
        for number, address in ADDRESSES.items():
            self.context.lab.add_hosts(number)
            host = self.context.host(number)
            host.execute("ip", "address", "add", f"{address}/12", "dev", "eth0")
        self.processes: list[subprocess.Popen[str]] = []
        self.start(BALANCER, "haproxy", "-f", f"{ROOT}/packaging/haproxy.cfg")
        wait_until(lambda: ":7301" in self.context.host(BALANCER).execute("ss", "-ltn"), "HAProxy")
        self.kv_host = self.start(KV_HOST, "node", PROGRAM, "host")
        self.start(WORKER, "node", PROGRAM, "worker")

    def install_ca(self, source: Path) -> None:
        Path(shutil.copy(source, f"{self.ca}.new")).rename(self.ca)

    def restart_kv_host(self) -> None:
        """Node.js reads NODE_EXTRA_CA_CERTS only at startup, and fetch() depends on it."""
        placed = self.tell("pause")
        self.processes.remove(self.kv_host)
        self.kv_host.kill()
        self.kv_host = self.start(KV_HOST, "node", PROGRAM, "host", json.dumps(placed))

    def on_host(self, number: int, *command: str) -> list[str]:
        """Runs a program of this machine in a host's network. The mount is private to it."""
        enter = ["ip", "netns", "exec", self.context.host(number).namespace]
        script = 'mount --bind "$0" /etc/hosts && exec "$@"'
        return [*enter, "sh", "-c", script, str(self.hosts_file), *command]

    def start(self, number: int, *command: str) -> "subprocess.Popen[str]":
        process = subprocess.Popen(
            self.on_host(number, *command),
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.stack.enter_context(self.log_of(number).open("a")),
            text=True,
        )
        self.stack.callback(self.stack.enter_context(process).kill)
        self.processes.append(process)
        return process

    def log_of(self, number: int) -> Path:
        return Path(self.context.host(number).directory, "program.log")

    def explain(self) -> None:
        for number, address in ADDRESSES.items():
            print(f"--- {address}\n{self.log_of(number).read_text()[-3000:]}", flush=True)

    def redis_cli(self, number: int, *commands: str) -> str:
        command = ("redis-cli", "-h", NAME, "-p", "7101", "--tls", "--cacert", str(self.ca))
        return str(run(*self.on_host(number, *command), input="\n".join(commands) + "\n"))

    def tell(self, command: str) -> dict[str, int]:
        """Returns the acknowledged orders of each client."""
        assert all(process.poll() is None for process in self.processes), "a program has exited"
        print(command, file=self.kv_host.stdin, flush=True)
        replies = self.kv_host.stdout
        assert replies and select.select([replies], [], [], 180)[0], "the kv host hangs"
        report = json.loads(replies.readline())
        assert not report["errors"], report
        return dict(report["placed"])

    def counter(self, key: str) -> int:
        login = f"AUTH app {self.environment['KV_TOKEN']}"
        return int(self.redis_cli(KV_HOST, login, f"GET {key}").removeprefix("OK\n").strip() or 0)

    def await_orders(self) -> None:
        before = self.tell("run")
        wait_until(
            lambda: all(n >= before[client] + 20 for client, n in self.tell("run").items()),
            "every client to place orders",
        )

    def pause_and_check(self, event: str) -> None:
        """Every acknowledged order was stored once and processed once, and no other was."""
        placed = self.tell("pause")
        for client, n in placed.items():
            wait_until(lambda: self.counter(f"done:{client}") >= n, f"{n} jobs of {client}")
        expected = {f"done:{client}": n for client, n in placed.items()}
        expected |= {f"placed:{client}": placed[client] for client in ("addon", "http")}
        found = {key: self.counter(key) for key in expected}
        assert found == expected, (found, expected)
        self.context.say(f"    {event}: all orders are processed: {placed}")
