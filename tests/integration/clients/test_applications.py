"""What unmodified Redis applications need when they connect."""

import http.client

from harness.case import ClusterTest, big, quick
from harness.fixtures.splits import ask_for_split
from harness.resp import Client, ReplyError
from harness.wait import wait_for


class ApplicationsTest(ClusterTest):
    def connect(self, node, *commands):
        client = self.enterContext(Client(node.port))
        for command in commands:
            client.call(*command)
        return client

    @quick
    def test_a_password_selects_its_project(self):
        cluster = self.make_cluster(1, shards=1, login_failures=0)
        cluster.require_authentication()
        cluster.start()
        node = cluster[1]
        token = node.call("PROJECT", "CREATE", "shop:eu", "TOKEN", "READWRITE").decode()
        password = f"shop%3Aeu:{token}"
        self.connect(node, ("AUTH", "shop:eu", token), ("SET", "owner", "shop"))
        for words in ["AUTH"], ["AUTH", "default"], ["HELLO", 2, "AUTH", "default"]:
            self.assertEqual(self.connect(node, (*words, password)).call("GET", "owner"), b"shop")
        passwords = ["default", token], [f"other:{token}"], [f"%:{token}"], ["hunter2:x"]
        for wrong in *passwords, ["other", password], [password, "x"]:
            with self.assertRaisesRegex(ReplyError, "WRONGPASS"):
                self.connect(node, ("AUTH", *wrong))
        self.assertNotRegex(node.log(), f"{token}|hunter2")

        # HTTP must not take such a login for one of the project `default`.
        web = http.client.HTTPConnection(node.host, node.http_port, timeout=30)
        self.addCleanup(web.close)
        web.request("GET", "/get/owner", headers={"Authorization": f"Bearer default:{password}"})
        self.assertEqual(web.getresponse().status, 401)

    @quick
    def test_an_old_password_with_a_colon_can_keep_the_default_project(self):
        cases = ({}, None, 1), ({"project_in_password": "no"}, b"default", 0)
        for settings, found, warnings in cases:
            node = self.start_cluster(1, shards=1, **settings)[1]
            self.connect(node, ("SET", "owner", "default"))
            for words in ["AUTH"], ["HELLO", 2, "AUTH", "default"]:
                client = self.connect(node, (*words, "hunter2:x"))
                self.assertEqual(client.call("GET", "owner"), found)
            node.stop()
            self.assertEqual(node.log().count("password selected a project"), warnings)
            self.assertNotIn("hunter2", node.log())

    @quick
    def test_a_token_alone_selects_its_project(self):
        cluster = self.make_cluster(shards=2, login_failures=0)
        cluster.require_authentication()
        cluster.start()
        admin = cluster[1]
        tokens = {
            name: admin.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            for name in ("default", *(f"shop-{number}" for number in range(12)))
        }
        for name, token in tokens.items():
            self.connect(cluster[2], ("AUTH", token), ("SET", "owner", name))
        ask_for_split(admin, "SPLIT", 0)
        for node in cluster.running():
            for name, token in tokens.items():
                for words in ["AUTH"], ["AUTH", name], ["HELLO", 2, "AUTH", "default"]:
                    client = self.connect(node, (*words, token))
                    self.assertEqual(client.call("GET", "owner").decode(), name)

        token = admin.call("PROJECT", "TOKEN", "ADD", "shop-0", "READONLY").decode()
        reader = self.connect(cluster[3], ("AUTH", token))
        self.assertRaisesRegex(ReplyError, "NOPERM", reader.call, "DEL", "owner")
        wrong = [token[:i] + "01"[c == "0"] + token[i + 1 :] for i, c in enumerate(token)]
        wrong += [token[:21] + start + token[33:] for start in ("f" * 12, tokens["shop-1"][21:33])]
        for each in wrong:
            self.assertRaisesRegex(ReplyError, "WRONGPASS", reader.call, "AUTH", each)
        admin.call("PROJECT", "TOKEN", "REVOKE", "shop-0", token[4:20])
        self.assertRaisesRegex(ReplyError, "NOAUTH", reader.call, "GET", "owner")
        self.assertRaisesRegex(ReplyError, "WRONGPASS", reader.call, "AUTH", token)
        self.assertNotIn(token[33:], cluster[3].log())

    @quick
    def test_client_list_covers_all_nodes_without_authentication(self):
        cluster = self.start_cluster(shards=1)
        greeting = ("AUTH", "shop:any"), ("CLIENT", "SETNAME", "worker")
        workers = [self.connect(node, *greeting) for node in cluster.running()]
        self.assertIn(b"user=shop", workers[0].call("CLIENT", "INFO"))
        wait_for(
            lambda: workers[0].call("CLIENT", "LIST").count(b"name=worker") == 3, "all answers"
        )

    @big
    def test_commands_wait_for_the_level_of_a_new_cluster(self):
        cluster = self.make_cluster(shards=1)
        cluster[1].start()
        wait_for(cluster[1].client, "the node to listen").close()
        commands = [
            ("HSET", "h", "f", 1), ("PUBLISH", "c", "m"),
            ("EVAL", "return redis.call('SADD', 's', 1)", 0),
            ("BLPOP", "l", 0.01), ("PUBSUB", "NUMPAT"),
            ("CONFIG", "SET", "notify-keyspace-events", "Ex"),
        ]  # fmt: skip
        clients = [self.connect(cluster[1]) for _ in commands]
        for client, command in zip(clients, commands, strict=True):
            client.send(*command)
        cluster.start()
        self.assertEqual([client.read() for client in clients], [1, 0, 1, None, 0, "OK"])

    def shows_cluster(self, client):
        queries = [("CLUSTER", word) for word in ("INFO", "NODES", "SLOTS", "SHARDS")]
        info, *replies = client.pipeline([("INFO",), ("ASKING",), *queries])
        signs = {"cluster support disabled" not in str(reply) for reply in replies}
        signs.add(b"cluster_enabled:1" in info)
        return signs.pop() if len(signs) == 1 else None

    @quick
    def test_a_project_can_look_standalone(self):
        cluster = self.start_cluster(shards=1, redirect="yes")
        self.connect(
            cluster[2], ("AUTH", "shop", "any"), ("CONFIG", "SET", "cluster-enabled", "no")
        )
        for node in cluster.nodes:
            client = self.connect(node, ("AUTH", "shop", "any"), ("SELECT", 1))
            wait_for(lambda client=client: self.shows_cluster(client) is False, "the new setting")
            self.assertEqual(
                client.call("CONFIG", "GET", "cluster-enabled"), [b"cluster-enabled", b"no"]
            )
            self.assertEqual(client.call("SET", "k", "v"), "OK")
            self.assertIn(b"leaders", client.call("CLUSTER", "TOPOLOGY"))
            self.assertIs(self.shows_cluster(self.connect(node, ("AUTH", "other", "any"))), True)

    @big
    def test_the_first_reply_has_the_current_mode(self):
        cluster = self.start_cluster(shards=1)
        for number in range(12):
            login = "AUTH", f"shop{number}", "any"
            writer = self.connect(
                cluster[1 + number % 3], login, ("CONFIG", "SET", "cluster-enabled", "no")
            )
            self.assertIs(self.shows_cluster(writer), False)
            cluster.wait_caught_up()
            for node in cluster.nodes:
                info = self.connect(node).pipeline([login, ("INFO", "cluster")])[1]
                self.assertIn(b"cluster_enabled:0", info)

    @quick
    def test_the_configuration_sets_the_default_mode(self):
        cluster = self.make_cluster(1, shards=1, cluster_enabled="no")
        cluster[1].start()
        client = self.enterContext(wait_for(cluster[1].client, "the node to listen"))
        cluster.wait_newest_level()
        self.assertIs(self.shows_cluster(client), False)
        client.call("CONFIG", "SET", "cluster-enabled", "yes")
        wait_for(lambda: self.shows_cluster(client), "the project's own setting to apply")
