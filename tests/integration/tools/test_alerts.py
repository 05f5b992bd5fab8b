"""The rules of monitoring/ in a real Prometheus, beside a cluster that breaks and is mended."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.request

from harness.case import ClusterTest, long
from harness.cli import invoke_kv
from harness.cluster import ROOT, Options, free_port
from harness.wait import wait_for

MONITORING = os.path.join(ROOT, "monitoring")


class Prometheus:
    """The documented configuration, with other names and in a hurry: it asks and judges every
    250 ms, and what has to last before an alert fires lasts a second."""

    def __init__(self, directory, nodes):
        self.port = free_port()
        targets = ", ".join(f'"127.0.0.1:{node.http_port}"' for node in nodes)
        self._write(
            directory,
            "prometheus.yml",
            ("job_name: invokekv", "job_name: shop cache"),
            (r"targets: \[.*\]", f"targets: [{targets}]"),
            (r"_interval: \w+", "_interval: 250ms"),
        )
        self._write(directory, "alerts.yml", (r"\bfor: \w+", "for: 1s"))
        self._log = open(os.path.join(directory, "log"), "wb")
        self.process = subprocess.Popen(
            [
                "prometheus",
                f"--config.file={directory}/prometheus.yml",
                f"--storage.tsdb.path={directory}/data",
                f"--web.listen-address=127.0.0.1:{self.port}",
            ],
            stdout=self._log,
            stderr=self._log,
        )

    @staticmethod
    def _write(directory, name, *changes):
        with open(os.path.join(MONITORING, name), encoding="utf-8") as file:
            text = file.read()
        for pattern, replacement in changes:
            text, count = re.subn(pattern, replacement, text)
            assert count > 0, pattern
        with open(os.path.join(directory, name), "w", encoding="utf-8") as file:
            file.write(text)

    def _ask(self, path):
        url = f"http://127.0.0.1:{self.port}/api/v1/{path}"
        with urllib.request.urlopen(url, timeout=10) as answer:
            return json.load(answer)["data"]

    def seen(self):
        """How many nodes it has found answering."""
        return len(self._ask("query?query=invokekv:up%20==%201")["result"])

    def firing(self):
        alerts = self._ask("alerts")["alerts"]
        return {alert["labels"]["alertname"] for alert in alerts if alert["state"] == "firing"}

    def stop(self):
        self.process.terminate()
        self.process.wait(30)
        self._log.close()


class AlertsTest(ClusterTest):
    def wait_fires(self, *names):
        wait_for(lambda: set(names) <= self.prometheus.firing(), f"{names} to fire", 60)

    def wait_clears(self, *names):
        wait_for(lambda: not set(names) & self.prometheus.firing(), f"{names} to clear", 60)

    def renew_certificates(self, days):
        shutil.rmtree(self.cluster.certificate(""))
        self.cluster.make_certificates(days=days)

    @long
    def test_alerts_fire_and_clear(self):
        cluster = self.cluster = self.make_cluster(3, shards=2)
        cluster.use_tls(clients="optional")
        cluster.start()
        directory = os.path.join(cluster.directory, "prometheus")
        os.mkdir(directory)
        self.prometheus = Prometheus(directory, cluster.nodes)
        self.addCleanup(self.prometheus.stop)
        wait_for(lambda: self.prometheus.seen() == 3, "Prometheus to know all nodes", 60)
        wait_for(lambda: self.prometheus.firing() == set(), "Prometheus to find all well", 60)

        cluster[3].kill()
        self.wait_fires("InvokeKvNodeDown", "InvokeKvPeerDisconnected")
        self.assertNotIn("InvokeKvMajorityLost", self.prometheus.firing())
        cluster[2].kill()
        self.wait_fires("InvokeKvMajorityLost", "InvokeKvShardWithoutLeader")
        cluster[1].kill()  # as after a power cut of all hosts
        self.wait_clears("InvokeKvShardWithoutLeader")  # nobody tells of shards
        self.assertIn("InvokeKvMajorityLost", self.prometheus.firing())
        cluster.start()
        self.wait_clears("InvokeKvNodeDown", "InvokeKvMajorityLost", "InvokeKvPeerDisconnected")

        node = cluster[1]
        node.stop()
        node.settings["min_free_disk"] = "1024GiB"
        node.write_config()
        node.start()
        self.wait_fires("InvokeKvDiskFull")
        node.stop()
        del node.settings["min_free_disk"]
        node.write_config()
        node.start()
        self.wait_clears("InvokeKvDiskFull")

        cluster.wait_ready()
        for each in cluster.nodes:
            with each.client() as client:
                begun_s = int(time.time()) - 2 * 86400
                client.call("CLUSTER", "BACKUP", "PROVED", str(begun_s), "1000", "1000")
        self.wait_fires("InvokeKvBackupTooOld")
        settings = os.path.join(cluster.directory, "backup.conf")
        with open(settings, "w", encoding="utf-8") as file:
            file.write(f"target = {cluster.directory}/backups\nscratch = {cluster.directory}\n")
        code, _, err = invoke_kv(cluster.nodes, "backup", "--check", settings)
        self.assertEqual(code, 6, err)  # there is no such directory
        self.wait_fires("InvokeKvBackupFails")
        os.mkdir(os.path.join(cluster.directory, "backups"))
        code, _, err = invoke_kv(
            cluster.nodes, "backup", "--scheduled", settings, "--program", Options.binary
        )
        self.assertEqual(code, 0, err)
        self.wait_clears("InvokeKvBackupTooOld", "InvokeKvBackupFails")

        for days, wait in ((10, self.wait_fires), (100, self.wait_clears)):
            self.renew_certificates(days)
            for each in cluster.nodes:
                each.process.send_signal(signal.SIGHUP)
            wait("InvokeKvCertificateExpires")
