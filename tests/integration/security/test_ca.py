"""The lifetime of a CA: its creation, the warnings, its renewal and its replacement."""

import json
import os
import ssl
import subprocess
import time
from pathlib import Path

from harness import walls
from harness.case import ClusterTest, long, quick
from harness.cli import invoke_kv, program
from harness.cluster import ROOT, Options
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.certificates import make_certificate
from harness.fixtures.metrics import figures
from harness.remedies import expect_remedy
from harness.wait import wait_for

DAY_S = 86400


def make_certs(*words, **variables):
    environment = {**os.environ, **{name: str(value) for name, value in variables.items()}}
    command = [f"{ROOT}/scripts/make-certs", *words]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def expiry_of(path):
    text = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", path])
    return ssl.cert_time_to_seconds(text.decode().strip().removeprefix("notAfter="))


def concatenate(target, *sources):
    Path(target).write_text("".join(Path(source).read_text() for source in sources))


def reload(node):
    before = node.log().count("certificates reloaded")
    node.cluster.reload()
    wait_for(lambda: node.log().count("certificates reloaded") > before, "the reload")


def wait_for_dates(node, clients, peers, ca):
    def are_reported():
        page, name = figures(node), "invokekv_certificate_expiry_time_seconds"
        found = [page.value(name, use="clients"), page.value(name, use="peers")]
        return [*found, page.value("invokekv_ca_expiry_time_seconds")] == expected

    expected = [expiry_of(path) for path in (clients, peers, ca)]
    wait_for(are_reported, f"the dates of {clients}, {peers} and {ca}")


class CaTest(ClusterTest):
    def prepare(self, **variables):
        self.cluster = self.make_cluster(1, shards=1)
        self.certs = Path(self.cluster.certificate(""))
        done = make_certs(self.certs, "test", "1", **variables)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.ca, self.leaf = self.certs / "ca.pem", self.certs / "node-1.pem"
        self.bundle = self.certs / "bundle.pem"
        concatenate(self.bundle, self.ca)

    def start(self, **settings):
        tls = {"clients": "optional", "peers": "required", "peer_tls_ca": self.bundle}
        return self.cluster.use_tls(**tls, **settings).start()[1]

    def renew(self):
        done = make_certs("--renew-ca", self.certs, "test")
        self.assertEqual(done.returncode, 0, done.stderr)

    def make_expired_ca(self, name):
        (self.certs / "ca.ext").write_text("basicConstraints = CA:TRUE\n")
        dates = ("-not_before", "20200101000000Z", "-not_after", "20210101000000Z")
        make_certificate(self.certs, name, "ca", "ca", *dates)
        return self.certs / f"{name}.pem"

    @quick
    def test_a_ca_lasts_ten_years(self):
        for days, ca_days in ((825, 3653), (5000, 5000)):
            before = int(time.time())
            self.prepare(DAYS=days)
            for path, expected in ((self.leaf, days), (self.ca, ca_days)):
                self.assertTrue(before <= expiry_of(path) - expected * DAY_S <= time.time())

    @quick
    def test_the_warning_lasts_until_the_clients_have_the_renewed_ca(self):
        self.prepare(CA_DAYS=80, DAYS=365)
        node = self.start()
        wait_for_dates(node, self.ca, self.ca, self.ca)
        self.assertIn("a CA expires soon", node.log())
        expect_remedy(self, self.cluster, "ca_expiring")

        self.renew()
        self.renew()
        previous = self.certs / "ca.pem.previous"
        self.assertEqual(previous.read_text(), self.bundle.read_text())
        concatenate(self.bundle, self.ca, previous)
        reload(node)
        wait_for_dates(node, previous, previous, previous)
        for trusted in (previous, self.ca):
            verified = ssl.get_server_certificate(("127.0.0.1", node.port), ca_certs=str(trusted))
            self.assertEqual(verified, self.leaf.read_text())

        concatenate(self.bundle, self.ca)
        reload(node)
        wait_for_dates(node, self.leaf, self.leaf, self.ca)

    @quick
    def test_a_renewal_reissues_the_client_certificate(self):
        self.prepare(CA_DAYS=80, DAYS=80)
        before = {name: (self.certs / name).read_text() for name in ("client.pem", "client.key")}
        self.renew()
        self.assertGreater(expiry_of(self.certs / "client.pem"), time.time() + 365 * DAY_S)
        for name, text in before.items():
            self.assertEqual([old.read_text() for old in self.certs.glob(f"{name}.old-*")], [text])

    @quick
    def test_only_the_cas_that_a_connection_depends_on_count(self):
        self.prepare(DAYS=365)
        other = self.certs / "other"
        make_certs(other, "test", "", CA_DAYS=3)
        expired = self.make_expired_ca("expired")
        clients_ca = self.certs / "clients-ca.pem"
        concatenate(self.bundle, other / "ca.pem", expired, self.ca)
        concatenate(clients_ca, expired, self.ca)
        node = self.start(tls_clients="optional", tls_ca=clients_ca)
        wait_for_dates(node, self.leaf, self.leaf, self.ca)
        self.assertNotIn("expires soon", node.log())

        concatenate(clients_ca, self.ca, other / "ca.pem")
        reload(node)
        wait_for_dates(node, self.leaf, self.leaf, other / "ca.pem")
        details = json.loads(invoke_kv([node], "--json", "cluster", "status")[1])["details"]
        self.assertEqual([problem["code"] for problem in details], ["ca_expiring"])

    @quick
    def test_the_root_above_an_intermediate_counts(self):
        self.prepare(CA_DAYS=20)
        (self.certs / "ca.ext").write_text("basicConstraints = CA:TRUE\n")
        (self.certs / "node.ext").write_text("subjectAltName = URI:invoke-kv://test/node/1\n")
        make_certificate(self.certs, "middle", "ca", "ca")
        make_certificate(self.certs, "node-1", "middle", "node")
        concatenate(self.bundle, self.ca, self.certs / "middle.pem")
        wait_for_dates(self.start(), self.ca, self.ca, self.ca)

    @quick
    def test_an_expired_ca_of_the_clients(self):
        self.prepare()
        clients_ca = self.make_expired_ca("clients")
        node = self.start(tls_clients="optional", tls_ca=clients_ca)
        expect_remedy(self, self.cluster, "ca_expired")
        concatenate(clients_ca, self.ca)
        reload(node)

    @quick
    def test_the_cluster_is_healthy_as_long_as_its_node_could_start(self):
        if Options.sanitizer():
            self.skipTest("libfaketime does not work with the sanitizers")
        self.prepare(CA_DAYS=10, DAYS=30)
        self.renew()
        previous, clock = self.certs / "ca.pem.previous", self.certs / "clock"
        node = self.start()
        check = [*node.command_line(Options.binary), "--check-config"]
        status = [program(), "--server", f"127.0.0.1:{node.port}", "cluster", "status"]
        later = {**os.environ, **walls.environment(str(clock))}
        for bundle in ((previous, self.ca), (self.ca, previous), (self.ca,), (previous,)):
            concatenate(self.bundle, *bundle)
            reload(node)
            ca = min(bundle, key=expiry_of)
            first = min(ca, self.leaf, key=expiry_of)
            wait_for_dates(node, first, first, ca)
            for days in (0, 20, 40):
                walls.write(clock, f"+{days}d")
                can_start = days < (30 if self.ca in bundle else 10)
                within = ("--wait-healthy", "--within", "60s" if can_start else "1ms")
                for command in (check, [*status, *within]):
                    done = subprocess.run(command, env=later, capture_output=True, check=False)
                    self.assertEqual(done.returncode == 0, can_start, (bundle, days, done))

    @quick
    def test_a_refused_renewal_changes_nothing(self):
        def assert_refused(cluster, reason):
            before = {path: path.read_bytes() for path in self.certs.iterdir()}
            done = make_certs("--renew-ca", self.certs, cluster)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(reason, done.stderr)
            self.assertEqual({path: path.read_bytes() for path in self.certs.iterdir()}, before)

        self.prepare()
        assert_refused("other", "is not the CA that this script created")
        concatenate(self.certs / "ca.key", self.certs / "node-1.key")
        assert_refused("test", "is not the key of")
        (self.certs / "ca.key").unlink()
        assert_refused("test", "needs ca.pem and ca.key")


class RotationTest(Archives):
    @long
    def test_the_archiver_follows_a_new_ca_and_client_certificate(self):
        cluster = self.make_cluster(1, shards=1)
        ca, cert, key = map(cluster.certificate, ("ca.pem", "client.pem", "client.key"))
        node = cluster.use_tls(clients="optional", tls_clients="required", tls_ca=ca).start()[1]
        place = Path(cluster.directory, "backups")
        place.mkdir()
        options = ("--server", f"rediss://127.0.0.1:{node.port}", "--ca-file", ca)
        Archiver(self, cluster, f"file://{place}", *options, "--cert-file", cert, "--key-file", key)
        self.wait_archived(cluster)

        node.stop()
        for path in Path(ca).parent.iterdir():
            path.unlink()
        cluster.make_certificates()
        cluster.start()
        with node.client("shop") as client:
            client.call("SET", "after", "the rotation")
        self.wait_archived(cluster)
