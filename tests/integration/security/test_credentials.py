"""Named credentials. test_acl.py and test_openapi.py check the permissions of each role, and
tests/sim/scenarios/credentials.c covers expiry, partitions and power failures."""

import os

from harness.audit import audit_records
from harness.case import asan, quick
from harness.cli import CliTest, invoke_kv
from harness.cluster import run_server
from harness.fixtures.api import Api
from harness.fixtures.credentials import create, id_of, try_login
from harness.resp import ReplyError


class CredentialsTest(CliTest):
    def protected(self, n, **settings):
        cluster = self.make_cluster(n, **{"shards": 2, "login_failures": 0, **settings})
        cluster.require_authentication()
        return cluster

    def cli_as(self, cluster, login, *words, status=0):
        path = self.path("secret", login[1])
        done = invoke_kv(cluster.running(), "--user", login[0], "--secret-file", path, *words)
        self.assertEqual(done[0], status, done)
        return done[1]

    @quick
    @asan
    def test_revocation_ends_connections_and_console_sessions(self):
        cluster = self.protected(3).start()
        cluster[1].call("PROJECT", "CREATE", "default")
        old = create(cluster[1], "default", "platform")
        clients = [self.enterContext(node.client(credentials=old)) for node in cluster.nodes]
        clients[1].call("HELLO", 3)
        clients[1].call("SUBSCRIBE", "__keyspace@0__:a")
        clients[2].pipeline([("MULTI",), ("SET", "a", "1")])
        session = Api(cluster[1])("POST", "session", {"user": old[0], "secret": old[1]})[1]
        console = Api(cluster[2], session=session["session"])
        self.assertEqual(console.get("session")["role"], "platform")
        new = create(cluster[2], "default", "platform")
        self.assertRaisesRegex(ReplyError, "subscriptions", clients[1].call, "AUTH", *new)
        survivor = self.enterContext(cluster[3].client(credentials=new))

        self.assertEqual(cluster[1].call("CREDENTIAL", "REVOKE", "other", id_of(old)), 0)
        self.assertEqual(cluster[1].call("CREDENTIAL", "REVOKE", old[0], id_of(old)), 1)
        for node, client in zip(cluster.nodes, clients):
            self.assertEqual(client.read_rest(), b"")
            self.assertEqual(try_login(node, old), "WRONGPASS")
        self.assertEqual(console("GET", "cluster")[0], 401)
        self.assertEqual(console("POST", "session/renew")[0], 401)
        self.assertEqual(console.get("session")["role"], "none")
        self.assertIsNone(survivor.call("GET", "a"))
        self.assertEqual(survivor.call("PROJECT", "LIST")[1], [b"default"])
        for wrong in (("other", new[1]), ("admin", new[1]), (new[0], new[1][:21] + old[1][21:])):
            self.assertEqual(try_login(cluster[1], wrong), "WRONGPASS")

    @quick
    def test_bad_input_and_limits(self):
        node = self.protected(1).start()[1]
        login = create(node, "ops", "admin")
        client = self.enterContext(node.client(credentials=login))
        names = ("", "a b", "-a", "a" * 65, "Admin", "service", "a\0", "é", login[1])
        commands = [("CREATE", name, "admin") for name in names]
        commands += [("CREATE", "a", "service"), ("CREATE", "a", "admin", "EXPIRES")]
        commands += [("CREATE", "a", "admin", "EXPIRES", ms) for ms in (0, "x", 2**63 - 1)]
        commands += [("REVOKE", "ops", word) for word in ("0" * 16, "", login[1])]
        for command in commands:
            self.assertRaisesRegex(ReplyError, "^ERR", client.call, "CREDENTIAL", *command)
        for names in (["ops"] * 64, [f"n{i}" for i in range(1024 - 63)]):
            replies = client.pipeline([("CREDENTIAL", "CREATE", name, "backup") for name in names])
            self.assertEqual([r.code for r in replies if isinstance(r, ReplyError)], ["TOOBIG"])
        self.assertEqual(len(client.call("CREDENTIAL", "LIST")), 1024)
        self.assertEqual(client.call("CREDENTIAL", "REVOKE", "ops"), 64)
        self.assertEqual(client.read_rest(), b"")
        self.assertNotIn(login[1][21:], node.log())

    def test_splits_backups_restores_and_recovery(self):
        cluster = self.protected(1, shards=1).start()
        admin = ("admin", cluster.admin_secret)
        job = ("job", self.cli_as(cluster, admin, "credential", "create", "job", "backup").strip())
        logins = [create(cluster[1], f"user{i}", "monitor") for i in range(16)]
        self.cli_as(cluster, admin, "cluster", "split", 0)
        self.assertIn(id_of(job), self.cli_as(cluster, admin, "credential", "list"))
        self.cli_as(cluster, logins[0], "cluster", "status", "--wait-healthy")
        self.cli_as(cluster, ("root", cluster.admin_secret), "cluster", "status", status=2)
        backup = os.path.join(cluster.directory, "backup")
        self.cli_as(cluster, job, "backup", backup)
        self.assertEqual(audit_records(cluster[1].log(), outcome="denied"), [])
        copied = audit_records(cluster[1].log(), action="backup.begin", credential="job")
        self.assertEqual({record["target"] for record in copied}, {"0", "1"})
        self.assertEqual(len(audit_records(cluster[1].log(), action="cluster.split")), 1)
        self.cli_as(cluster, job, "cluster", "level", "--after", "never", status=3)
        self.cli_as(cluster, admin, "credential", "revoke", "job")
        self.cli_as(cluster, admin, "credential", "revoke", "job", status=1)

        node = self.protected(1, shards=3)[1]
        for tool in (("restore", backup), ("recover", "--i-accept-data-loss")):
            done = run_server(*tool, "--config", node.config_path)
            self.assertEqual(done[0], 0, done)
            node.cluster.start()
            self.assertEqual({try_login(node, login) for login in logins}, {"OK"})
            self.assertEqual(len(audit_records(node.log(), action=f"cluster.{tool[0]}")), 1)
            node.stop()
            self.assertEqual(run_server("verify", node.data)[0], 0)

    @quick
    def test_a_secret_file_can_overlap_with_its_successor(self):
        cluster = self.protected(1).start()
        path = cluster.settings["service_token_file"]
        old, new = ("service", cluster.service_secret), ("service", "the-next-secret-0123")
        with open(os.open(path + ".next", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(new[1])
        cluster.reload()
        self.assertEqual([try_login(cluster[1], login) for login in (old, new)], ["OK", "OK"])
        self.assertEqual(try_login(cluster[1], ("admin", new[1])), "WRONGPASS")
        os.rename(path + ".next", path)
        cluster.reload()
        self.assertEqual([try_login(cluster[1], each) for each in (old, new)], ["WRONGPASS", "OK"])
