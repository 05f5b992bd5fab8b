"""The shipped health checks and scrapers work from another host.

A node exempts loopback clients from TLS, so these tests use private network namespaces. The nodes
have the addresses and ports of the Ansible example, which packaging/haproxy.cfg also uses.
"""

import csv
import http.client
import json
import os
import re
import socket
import subprocess
import unittest
import urllib.request
from pathlib import Path

from harness.case import ClusterTest
from harness.cluster import ROOT
from harness.hosts import OtherHost
from harness.resp import Client
from harness.server import end_with_parent
from harness.wait import require, wait_for

ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
OTHER = "10.0.0.9"
TLS_CHECK = "default-server check-ssl verify none"


def shipped(path):
    return Path(ROOT, path).read_text("utf-8")


@unittest.skipIf(os.geteuid() != 0, "network namespaces need root")
class RemoteTest(ClusterTest):
    def setUp(self):
        self.other = OtherHost([f"{address}/24" for address in ADDRESSES], [f"{OTHER}/24"])
        self.cluster = self.make_cluster(shards=1)
        for node, address in zip(self.cluster.nodes, ADDRESSES):
            node.host, node.port, node.peer_port, node.http_port = address, 7101, 7201, 7301

    def secure(self):
        cluster = self.cluster
        make = (f"{ROOT}/scripts/make-certs", cluster.certificate(""), cluster.name, "1 2 3")
        names = (*ADDRESSES, OTHER, "127.0.0.1")  # The harness verifies the last name.
        subprocess.run([*make, *names], check=True, capture_output=True)
        cluster.require_authentication()
        cluster.use_tls(clients="required", peers="required")

    def write(self, name, text):
        path = Path(self.cluster.directory, name)
        path.write_text(text, "utf-8")
        return str(path)

    def run_on_other_host(self, *command):
        process = subprocess.Popen([*self.other.command(), *command], preexec_fn=end_with_parent)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)


class HaproxyTest(RemoteTest):
    def check(self, config):
        cluster = self.cluster
        cluster.write_configs()
        cluster.start()
        stats = str(Path(cluster.directory, "haproxy.sock"))
        extra = self.write("stats.cfg", f"global\n    stats socket {stats}\n")
        path = self.write("haproxy.cfg", config)
        self.run_on_other_host("/usr/sbin/haproxy", "-dW", "-n", "100", "-f", path, "-f", extra)

        def all_checks_pass():
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(stats)
                connection.sendall(b"show stat kv 4 -1\n")
                with connection.makefile() as lines:
                    rows = list(csv.DictReader(lines))
            found = [(row["status"], row["check_code"]) for row in rows]
            require(found == [("UP", "200")] * len(ADDRESSES), found)
            return True

        wait_for(all_checks_pass, "the health checks")
        login = ("admin", cluster.admin_secret) if cluster.admin_secret else None
        with Client(7101, host=OTHER, tls=cluster.tls, credentials=login) as client:
            self.assertEqual(client.call("PING"), "PONG")
        if cluster.tls:
            web = http.client.HTTPSConnection(OTHER, 7301, timeout=30, context=cluster.tls)
        else:
            web = http.client.HTTPConnection(OTHER, 7301, timeout=30)
        self.addCleanup(web.close)
        web.request("GET", "/livez")
        self.assertEqual(web.getresponse().status, 200)

    def test_the_unchanged_file_serves_a_secured_cluster(self):
        self.secure()
        self.check(shipped("packaging/haproxy.cfg"))

    def test_the_recipe_for_a_plain_cluster(self):
        self.assertIn(f"Delete the line `{TLS_CHECK}`", shipped("docs/operations.md"))
        self.cluster.settings["insecure_listen"] = "yes"
        self.check(shipped("packaging/haproxy.cfg").replace(TLS_CHECK, ""))

    def test_the_recipe_for_client_certificates(self):
        self.secure()
        cluster = self.cluster
        cluster.settings.update(tls_clients="required", tls_ca=cluster.certificate("ca.pem"))
        files = [cluster.certificate(name) for name in ("client.pem", "client.key")]
        cluster.tls.load_cert_chain(*files)
        both = self.write("client.pem", "".join(Path(file).read_text("ascii") for file in files))
        self.check(shipped("packaging/haproxy.cfg").replace(TLS_CHECK, f"{TLS_CHECK} crt {both}"))


class PrometheusTest(RemoteTest):
    def test_the_recipe_scrapes_a_secured_cluster(self):
        self.secure()
        cluster = self.cluster.start()
        secret = cluster[1].call("CREDENTIAL", "CREATE", "prometheus", "MONITOR").decode()
        settings = re.search(r"^ +scheme: https\n(.+\n)+", shipped("docs/metrics.md"), re.M)[0]
        lines = [line.strip() for line in settings.splitlines()]
        example = shipped("monitoring/prometheus.yml")
        config = example + "".join(f"    {line}\n" for line in lines)
        targets = json.dumps([f"{address}:7301" for address in ADDRESSES])
        config = re.sub(r"targets: \[.*\]", f"targets: {targets}", config)
        for old, new in {
            "scrape_interval: 15s": "scrape_interval: 1s",
            "/etc/prometheus/invoke-kv-ca.pem": cluster.certificate("ca.pem"),
            "/etc/prometheus/invoke-kv": self.write("prometheus.secret", secret),
        }.items():
            config = config.replace(old, new)
        self.write("alerts.yml", shipped("monitoring/alerts.yml"))
        self.run_on_other_host(
            "prometheus",
            f"--config.file={self.write('prometheus.yml', config)}",
            f"--storage.tsdb.path={cluster.directory}/prometheus",
            f"--web.listen-address={OTHER}:9090",
            "--log.level=error",
        )
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def all_targets_are_up():
            with direct.open(f"http://{OTHER}:9090/api/v1/targets", timeout=10) as answer:
                rows = json.load(answer)["data"]["activeTargets"]
            found = [(row["health"], row["lastError"]) for row in rows]
            require(found == [("up", "")] * len(ADDRESSES), found)
            return True

        wait_for(all_targets_are_up, "the scrapes", 60)
        for line in lines:
            self.assertIn(f"    # {line}\n", example)
