"""Restoring from a place: into a cluster of another name, as root, and a project that is there."""

import os
import shutil
import unittest

from harness.cli import LOCAL, REFUSED, USAGE
from harness.cluster import Options, run_server
from harness.fixtures.backup_targets import Places
from harness.resp import Client

NOBODY = 65534


class RestoreTest(Places):
    def back_up(self, name, place):
        cluster = self.start_cluster(1, shards=1, name=name)
        self.use(cluster)
        cluster[1].call("SET", "name", name)
        self.run_cli("backup", f"file://{place}")
        return cluster

    def restore(self, place, *options, name="new"):
        """Exit status and words, and the cluster that was restored."""
        cluster = self.make_cluster(1, shards=1, name=name)
        words = ("restore", place, *options, "--config", cluster[1].config_path)
        status, out, err = run_server(*words)
        return status, out + err, cluster

    def test_under_another_name(self):
        place = os.path.join(self.folder, "all")
        self.back_up("first", place)
        status, said, restored = self.restore(place)
        self.assertEqual(status, 0, said)
        self.assertIn("backups of cluster first only", said)
        self.assertEqual(restored.start()[1].call("GET", "name"), b"first")

        self.back_up("second", place)
        for wish in ((), ("--cluster", "third")):
            status, said, _ = self.restore(place, *wish)
            self.assertEqual(status, 1)
            self.assertIn("only of first, second: choose one with --cluster NAME", said)
        for options, name in ((("--cluster", "first"), "second"), ((), "first")):
            status, said, restored = self.restore(place, *options, name=name)
            self.assertEqual(status, 0, said)
            self.assertEqual(restored.start()[1].call("GET", "name"), b"first")

    def assert_belongs_to_nobody(self, folder):
        seen = 0
        for path, folders, files in os.walk(folder):
            for name in folders + files:
                owner = os.lstat(os.path.join(path, name)).st_uid
                self.assertEqual(owner, NOBODY, (path, name))
                seen += 1
        self.assertGreater(seen, 3)

    @unittest.skipIf(os.geteuid() != 0, "only root gives files away")
    def test_as_root_for_the_user_of_the_node(self):
        place = os.path.join(self.folder, "all")
        self.back_up("first", place)
        node = self.make_cluster(1, shards=1, name="first")[1]
        os.makedirs(node.data, exist_ok=True)
        os.chown(node.data, NOBODY, NOBODY)
        for words in (
            ("restore", place, "--config", node.config_path),
            ("verify", node.data),
            ("recover", "--config", node.config_path, "--i-accept-data-loss"),
        ):
            status, out, err = run_server(*words)
            self.assertEqual(status, 0, out + err)
            self.assert_belongs_to_nobody(node.data)

    @unittest.skipIf(os.geteuid() != 0, "only root gives files away")
    def test_as_root_into_a_place_of_others(self):
        place = os.path.join(self.folder, "all")
        os.mkdir(place)
        os.chown(place, NOBODY, NOBODY)
        self.back_up("first", place)
        self.assert_belongs_to_nobody(place)

    def start_with_authentication(self):
        cluster = self.make_cluster(1, shards=2)
        cluster.require_authentication()
        cluster.start()
        self.use(cluster)
        self.environment["INVOKE_KV_USER"] = "admin"
        self.environment["INVOKE_KV_SECRET_FILE"] = cluster.settings["admin_token_file"]
        return cluster

    def test_a_token_alone_finds_its_project_in_a_resharded_cluster(self):
        cluster = self.start_with_authentication()
        node, backup, tokens = cluster[1], f"{self.folder}/backup", {}
        for name in (f"shop-{number}" for number in range(12)):
            tokens[name] = node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE")
            node.call("SET", "owner", name, credentials=(name, tokens[name]))
        self.run_cli("backup", backup)
        node.stop()
        shutil.rmtree(node.data)
        cluster.n_shards = cluster.settings["shards"] = 5
        cluster.write_configs()
        status, out, err = run_server("restore", backup, "--config", node.config_path, timeout_s=60)
        self.assertEqual(status, 0, out + err)
        cluster.start()
        for name, token in tokens.items():
            with Client(node.port) as client:
                client.call("AUTH", token)
                self.assertEqual(client.call("GET", "owner").decode(), name)

    def test_a_project_under_its_old_name(self):
        place = f"file://{self.folder}/all"
        cluster = self.start_with_authentication()
        told = self.run_cli("project", "create", "shop", "--access", "readwrite").text
        token = next(word for word in told.split() if word.startswith("ikv_"))
        keys = {f"key-{i}": f"{i}".encode() for i in range(500)}

        def found(password=token):
            with cluster[1].client(credentials=("shop", password)) as client:
                names = client.call("KEYS", "*")
                return {name.decode(): client.call("GET", name) for name in names}

        with cluster[1].client(credentials=("shop", token)) as client:
            client.pipeline([("SET", name, value) for name, value in keys.items()])
            self.run_cli("backup", place)
            client.pipeline([("SET", "key-7", "wrong"), ("DEL", "key-8"), ("SET", "late", "1")])
        tools = ("--node-config", cluster[1].config_path, "--program", Options.binary)
        words = ("project", "restore", place, "shop", "shop", *tools)
        self.assertIn("use --replace", self.run_cli(*words, expect=REFUSED).err)
        self.assertIn("--yes", self.run_cli(*words, "--replace", expect=USAGE).err)
        missing = ("project", "restore", place, "shap", "shop", *tools, "--replace", "--yes")
        self.assertIn("no project shap", self.run_cli(*missing, expect=LOCAL).err)
        self.assertEqual(found()["late"], b"1")  # it has lost nothing
        self.run_cli(*words, "--replace", "--yes")
        self.assertEqual(found(), keys)

        self.run_cli("project", "delete", "shop", "--yes")
        self.run_cli(*words)
        told = self.run_cli("project", "token", "add", "shop", "readonly").text
        token = next(word for word in told.split() if word.startswith("ikv_"))
        self.assertEqual(found(token), keys)
