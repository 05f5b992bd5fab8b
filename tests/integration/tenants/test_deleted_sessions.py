"""Every node closes the sessions of a deleted project, and spares those of its successor."""

from harness.case import ClusterTest, asan, long
from harness.fixtures.splits import ask_for_split, shard_of
from harness.lanes import Multiplexed
from harness.resp import project_in_shard
from harness.wait import wait_for

PROJECT = project_in_shard(1, 2)  # Every node would have a replica of shard 0.


class DeletedSessionsTest(ClusterTest):
    def setUp(self):
        """One of the four nodes has no replica."""
        super().setUp()
        self.cluster = self.make_cluster(4, shards=2, replicas=3, request_timeout_ms=30000)
        self.cluster.require_authentication()
        self.cluster.start().wait_newest_level()
        wait_for(lambda: sum(map(self.has_replica, self.cluster.nodes)) == 3, "the placement", 90)
        self.hosts = {
            node: self.enterContext(Multiplexed(node.port, timeout_s=60))
            for node in self.cluster.nodes
        }
        self.kept = self.begin_transactions(self.create(self.cluster[1], "neighbor"))
        self.closed = self.begin_transactions(self.create(self.cluster[1], PROJECT))

    def has_replica(self, node):
        return node.shards().get(1, {}).get("applied", 0) > 0

    def create(self, node, name):
        return name, node.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()

    def begin_transactions(self, login):
        """Returns a connection and a lane for each node."""
        clients = []
        for node, host in self.hosts.items():
            clients.append(self.enterContext(node.client(credentials=login, timeout_s=60)))
            clients.append(host.lane(login[0], "TOKEN", login[1]))
        for client in clients:
            replies = client.pipeline([("MULTI",), ("SET", "k", bytes(200_000))])
            self.assertEqual(replies, ["OK", "QUEUED"])
        return clients

    def recreate(self, node):
        node.call("PROJECT", "DELETE", PROJECT)
        return self.create(node, PROJECT)

    def check_sessions(self, login):
        self.kept += self.begin_transactions(login)
        for client in self.closed:
            error = client.read(raise_errors=False)
            self.assertEqual(str(error), "NOAUTH closed: the project was deleted")
        for client in self.kept:
            self.assertEqual(client.call("EXEC"), ["OK"])

    @asan
    @long
    def test_a_node_lags_behind_the_deletion(self):
        leader = self.cluster.leader_of(PROJECT)
        lagging = next(n for n in self.cluster.others(leader) if self.has_replica(n))
        lagging.pause()
        login = self.recreate(leader)
        lagging.resume()
        self.check_sessions(login)

    @asan
    @long
    def test_the_project_has_moved_since_the_login(self):
        node = self.cluster[1]
        ask_for_split(node, "ISOLATE", PROJECT)
        wait_for(lambda: shard_of(node, PROJECT) == 2, "the split", 90)
        self.check_sessions(self.recreate(node))
