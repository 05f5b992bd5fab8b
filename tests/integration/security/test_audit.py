"""The audit log, over RESP and HTTP."""

import re
import socket
import struct
from pathlib import Path

from harness.audit import audit_records
from harness.case import ClusterTest, asan, quick
from harness.cli import invoke_kv
from harness.cluster import ROOT
from harness.fixtures.api import Api
from harness.fixtures.credentials import create, id_of, try_login
from harness.resp import Client, encode
from harness.wait import wait_for


class AuditTest(ClusterTest):
    def start(self, n=1, **settings):
        cluster = self.make_cluster(n, shards=1, **settings)
        cluster.require_authentication()
        self.node = cluster.start().leader_of()
        self.login = create(self.node, "ops", "platform")
        self.client = self.enterContext(self.node.client(credentials=self.login))
        self.token = self.client.call("PROJECT", "CREATE", "shop", "TOKEN", "READONLY").decode()
        self.client.call("PROJECT", "USE", "shop")
        self.seen = len(audit_records(self.node.log()))
        return cluster

    def expect(self, *summaries, **common):
        """Checks all records since the previous call."""
        records = audit_records(self.node.log())[self.seen:]
        self.seen += len(records)
        found = ["{action} {target} {outcome}".format(**record) for record in records]
        self.assertEqual(found, list(summaries))
        for record in records:
            self.assertLessEqual(common.items(), record.items())
            self.assertRegex(record["peer"], r"^127\.0\.0\.1:\d+$")

    @quick
    @asan
    def test_each_action_has_one_record(self):
        self.start()
        client, api = self.client, Api(self.node, login=self.login)
        actor = {"credential": "ops", "id": id_of(self.login), "role": "platform"}
        client.call("SET", "private-key", "private-value")
        client.call("PROJECT", "TOKEN", "LIST", "shop")
        client.call("PROJECT", "SET-QUOTA", "shop", 4096)
        self.expect("project.set-quota shop ok", detail="4096", protocol="resp", **actor)
        token = api("POST", "tokens", {"access": "readonly"}, project="shop")[1]
        self.expect("token.create shop ok", detail=f"readonly ID {token['id']}", protocol="http")
        api("PATCH", "keys", {"ttl_ms": 3600000}, project="shop", match="private*")
        self.expect("project.expire-keys shop ok", detail="1 keys", **actor)
        api.raw("GET", "/api/v1/export?project=shop")
        api("DELETE", "keys", project="shop", match="private*")
        self.expect("project.begin-export shop ok", "project.delete-keys shop ok", **actor)
        done = invoke_kv([self.node], "--project", "shop", "--token", token["token"], "export")
        self.assertEqual(done[0], 0, done)
        self.expect("project.begin-export shop ok", id=token["id"], role="reader")

        once = client.call("ONCE", "OPEN")
        queued = [("MULTI",), ("SET", "private-key", "private-value"), ("FLUSHDB",)]
        client.pipeline([("FLUSHALL",), ("ONCE", once, 1, "FLUSHDB"), *queued, ("EXEC",)])
        client.pipeline([*queued, ("ONCE", once, 2, "EXEC")])
        self.expect(*["project.clear shop ok"] * 4, **actor)
        client.pipeline([*queued, ("DISCARD",), *queued[:2], ("EXEC",)])
        client.pipeline([("EVAL", "redis.call('FLUSHDB')", 0)])
        client.pipeline([("EVAL", "return redis.error_reply('NOPERM forged')", 0)])
        client.pipeline([("WATCHVER", "private-key", 1), *queued, ("EXEC",)])
        self.assertEqual(client.call("DBSIZE"), 1)
        self.expect("project.clear shop unchanged")

        client.pipeline([("PROJECT", "CREATE", "shop"), *[("PROJECT", "DELETE", "shop")] * 2])
        self.expect(
            "project.create shop failed", "project.delete shop ok", "project.delete shop unchanged"
        )
        self.assertNotIn("private", self.node.log())
        self.assertNotIn("event=audit", str(client.call("CLUSTER", "HEALTH")))

    @quick
    @asan
    def test_refusals_and_untrusted_arguments(self):
        cluster = self.start()
        self.client.pipeline([("CLUSTER", "REMOVE", 1)])
        self.expect("cluster.remove 1 denied", credential="ops", level="warn")
        with Client(self.node.port) as client:
            client.pipeline([("PING",), ("GET", "private"), ("AUTH", self.login[1], "private")])
            client.pipeline([("AUTH", "shop", self.token), ("SET", "private", 1), ("FLUSHDB",)])
        self.expect(
            "get default denied",
            "login [redacted] denied",
            "set shop denied",
            "project.clear shop denied",
        )
        for login in (None, ("shop", self.token), ("ops", "private")):
            Api(self.node, login=login)("DELETE", "project", name="shop")
        self.expect(
            "http.request DELETE /api/v1/project denied",
            "project.delete shop denied",
            "login ops denied",
            protocol="http",
        )
        words = ['a" outcome=ok', "a\nb", "a\u2028b", "a\u0085b", "a\\", b"\xff" * 9000, ""]
        words += [self.token, f" {self.login[1]}\n", cluster.admin_secret]
        self.client.pipeline([("PROJECT", "TOKEN", "REVOKE", word, word) for word in words])
        log = self.node.log()
        self.assertEqual(len(audit_records(log, action="token.revoke", outcome="failed")), 10)
        for secret in ("private", self.token[21:], self.login[1][21:], cluster.admin_secret):
            self.assertNotIn(secret, log)

    @quick
    @asan
    def test_records_name_the_actor_and_the_target(self):
        self.start()
        name = "ikea0123456789abcdef_prod"  # It only resembles a token.
        self.client.call("PROJECT", "CREATE", name)
        self.client.call("PROJECT", "DELETE", "shop")
        try_login(self.node, ("x action=project.delete target=shop ", "wrong"))
        pattern = re.search("--grep '(.*)'", Path(ROOT, "docs/audit.md").read_text())[1]
        (line,) = filter(re.compile(pattern).search, self.node.log().splitlines())
        self.assertIn(" credential=ops ", line)
        self.assertTrue(audit_records(self.node.log(), action="project.create", target=name))

        jobs = [create(self.node, job, "backup") for job in ("first", "second")]
        with Client(self.node.port) as client:
            for job in jobs:
                client.call("AUTH", *job)
                client.call("CLUSTER", "ARCHIVE", "READ", 0, self.node.shards()[0]["commit"])
        reads = audit_records(self.node.log(), action="archive.read")
        self.assertEqual([record["credential"] for record in reads], ["first", "second"])

        answer = Api(self.node)("POST", "session", {"user": "ops", "secret": self.login[1]})[1]
        console = Api(self.node, session=answer["session"])
        self.node.call("CREDENTIAL", "REVOKE", "ops")
        self.assertEqual(self.client.read_rest(), b"")
        self.seen = len(audit_records(self.node.log()))
        self.assertEqual(console("GET", "tokens", project="shop")[0], 401)
        self.assertEqual(console("POST", "session/renew")[0], 401)
        actor = {"credential": "ops", "id": id_of(self.login), "role": "none"}
        self.expect("project.token shop denied", "client.info default denied", **actor)

    @quick
    @asan
    def test_misplaced_secrets_are_redacted(self):
        cluster = self.start(login_failures=0)
        for secret in (self.token, self.login[1], cluster.admin_secret, cluster.service_secret):
            for word in (f"user:{secret}", f"{secret}\n", f'"{secret}"', f"//u:{secret}@host"):
                self.client.pipeline([("AUTH", word, "wrong"), ("PROJECT", "DELETE", word)])
                self.assertNotIn(secret[-32:], self.node.log())

    def test_logins_without_a_quorum(self):
        cluster = self.start(2, login_failures=1, request_timeout_ms=1500)
        cluster.others(self.node)[0].kill()
        wait_for(lambda: not self.node.led_shards(), "the leader to step down")
        self.assertEqual(try_login(self.node, (cluster.admin_secret, "admin")), "NOLEADER")
        self.assertIn("command=auth", self.node.log())
        logs = self.node.log() + str(self.client.call("CLUSTER", "SLOWLOG"))
        self.assertNotIn(cluster.admin_secret, logs)
        replies = [try_login(self.node, ("service", "wrong")) for _ in range(2)]
        self.assertEqual(replies, ["NOLEADER", "BUSY"])
        self.expect(*["login service denied"] * 2)

    @quick
    @asan
    def test_one_project_cannot_flood_the_log(self):
        cluster = self.start()
        for name, count in (("loud", 1000), ("quiet", 1)):
            token = self.client.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            with self.node.client(credentials=(name, token)) as client:
                client.pipeline([("PROJECT", "DELETE", f"{name}-{i}") for i in range(count)])
                client.pipeline([("PROJECT", "BEGIN-EXPORT")] * count + [("FLUSHDB",)] * count)
            with self.node.client(credentials=("service", cluster.service_secret)) as client:
                client.pipeline([("PROJECT", "USE", name)] + [("FLUSHDB",)] * count)
        self.node.stop()
        log = self.node.log()
        targets = [
            record["target"] for record in audit_records(log) if record["role"] != "platform"
        ]
        self.assertEqual([name for name in targets if "quiet" in name], ["quiet-0"] + ["quiet"] * 3)
        written = sum("loud" in name for name in targets)
        self.assertIn(written, range(4 * 60, 5 * 60 + 1))  # A new minute may begin once.
        self.assertEqual(written + sum(map(int, re.findall(r'suppressed" count=(\d+)', log))), 4000)
        self.assertRegex(
            log, r'suppressed" count=\d+ credential=service .* action=project.clear target=loud'
        )

    @quick
    def test_administrative_actions_are_not_rate_limited(self):
        self.start(log_level="error")
        self.client.pipeline([("CLUSTER", "REMOVE", 1)] * 2000 + [("FLUSHDB",)] * 500)
        self.node.stop()
        log = self.node.log()
        suppressed = sum(map(int, re.findall(r'records suppressed" count=(\d+)', log)))
        self.assertGreater(suppressed, 0)
        self.assertEqual(log.count("outcome=denied") + suppressed, 2000)
        self.assertEqual(log.count("action=project.clear"), 500)

    @asan
    def test_a_client_that_disconnects_is_still_recorded(self):
        cluster = self.start(2, request_timeout_ms=30000)
        follower = cluster.others(self.node)[0]

        def is_connected():
            clients = self.node.call("CLIENT", "LIST").splitlines()
            return any(b"name=leaver" in line and b"cmd=project" in line for line in clients)

        follower.pause()
        with socket.create_connection(("127.0.0.1", self.node.port)) as leaver:
            leaver.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            leaver.sendall(encode("AUTH", *self.login) + encode("CLIENT", "SETNAME", "leaver"))
            leaver.sendall(encode("PROJECT", "DELETE", "shop"))
            wait_for(is_connected, "the commands to arrive")
        wait_for(lambda: not is_connected(), "the connection to end")
        follower.resume()
        self.node.wait_for_log("action=project.delete")
        self.expect("project.delete shop ok", credential="ops")
