"""POST /api/v1/command, on which the console's prompt is built."""

import json
from concurrent.futures import ThreadPoolExecutor

from harness.case import asan, quick
from harness.fixtures.api import Api, Protected
from harness.wait import wait_for


def run(api, *words, query="project=shop"):
    status, _, body = api.raw("POST", f"/api/v1/command?{query}", json.dumps(words))
    return body if status == 200 else status


class CommandRouteTest(Protected):
    def session_of(self, admin, access):
        token = admin("POST", "tokens", {"access": access}, project="shop")[1]["token"]
        return Api(admin.node, session=self.sign_in(admin.node, "shop", token)["session"])

    @quick
    @asan
    def test_commands_run_as_the_signed_in_user(self):
        cluster = self.start_protected()
        cluster.start()
        cluster.wait_newest_level()
        admin = Api(cluster[1], login=("admin", cluster.admin_secret))
        for name in ("shop", "bank"):
            admin("POST", "projects", {"name": name})
        writer, reader = self.session_of(admin, "readwrite"), self.session_of(admin, "readonly")

        self.assertEqual(run(writer, "SET", "k", {"base64": "/wA="}), b"+OK\r\n")
        self.assertEqual(run(reader, "GET", "k"), b"$2\r\n\xff\0\r\n")
        self.assertEqual(run(reader, "GET", "k", query="db=1"), b"$-1\r\n")
        self.assertRegex(run(reader, "FLUSHDB"), b"^-NOPERM")
        self.assertRegex(run(writer, "PROJECT", "DELETE", "bank"), b"^-NOPERM")
        self.assertEqual(run(writer, "GET", "k", query="project=bank"), 403)
        for words in ([], [["GET"]], ["MULTI"], ["SUBSCRIBE", "c"], ["PROJECT", "USE", "bank"]):
            self.assertEqual(run(writer, *words), 400, words)
        self.assertEqual(writer.raw("POST", "/api/v1/command")[0], 400)

        run(writer, "SET", "large", "x" * 500000)
        streamed = b"*5\r\n" + b"$500000\r\n%s\r\n" % (b"x" * 500000) * 5
        self.assertTrue(run(reader, "MGET", *["large"] * 5) == streamed)

        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(run, writer, "BLPOP", "jobs", 0)
            wait_for(lambda: b"blocked_clients:1" in run(admin, "INFO"), "the command to block")
            writer("DELETE", "session")
            self.assertEqual(waiting.result(), 503)
        self.assertEqual(run(writer, "GET", "k"), 401)
