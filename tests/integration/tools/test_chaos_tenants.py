"""The chaos workload "tenants" notices a request or an event that reaches the wrong project."""

import json
import os
import subprocess
from pathlib import Path

from harness.case import ClusterTest, long
from harness.cluster import ROOT
from harness.fixtures.addon import OFFLINE, build
from harness.wait import wait_for


class ChaosTenantsTest(ClusterTest):
    def test_the_checker_rejects_wrong_results(self):
        command = ["node", "--test", f"{ROOT}/chaos/tenants/checker.test.js"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    @long
    def test_planted_misdirections_are_caught(self):
        build()
        cluster = self.make_cluster(1, shards=2)
        cluster.require_authentication()
        cluster.use_tls(clients="required").start().wait_newest_level()
        folder = Path(cluster.directory)
        settings = {
            "nodes": [f"{cluster[1].host}:{cluster[1].port}"],
            "ca": cluster.certificate("ca.pem"),
            "secret": cluster[1].call("CREDENTIAL", "CREATE", "platform", "PLATFORM").decode(),
            "projects": 50,
            "seed": 1,
            "rate": 300,
            "history": str(folder / "history.jsonl"),
        }
        (folder / "settings.json").write_text(json.dumps(settings))
        log = folder / "workload.log"
        plant = f'--require "{Path(__file__).with_name("misdirect.cjs")}"'
        with log.open("w") as output:
            workload = subprocess.Popen(
                ["node", f"{ROOT}/chaos/tenants/main.js", folder / "settings.json"],
                env={**os.environ, **OFFLINE, "NODE_OPTIONS": plant},
                stdout=output,
            )
        self.addCleanup(workload.wait)
        self.addCleanup(workload.kill)
        for text in ("ready", "foreign value", "foreign error", "foreign events", "out of order"):
            wait_for(lambda: text in log.read_text(), text, 120)
        workload.terminate()
        self.assertEqual(workload.wait(200), 1)
        # Only the final audit can find a misdirected write.
        self.assertIn("foreign keys", log.read_text())
        self.assertIn("wrong counter", log.read_text())
