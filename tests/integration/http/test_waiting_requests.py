"""HTTP requests whose commands have no result yet."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor

from harness.case import ClusterTest, big
from harness.fixtures.api import Api, code
from harness.fixtures.archive import metric
from harness.fixtures.rest import Rest, error
from harness.wait import wait_for


class WaitingRequestsTest(ClusterTest):
    def start_without_quorum(self):
        """Returns the leader, whose commands wait until the other node resumes."""
        cluster = self.start_cluster(2, shards=1, request_timeout_ms=600_000)
        leader = cluster.leader_of()
        leader.call("SET", "k", 0)
        (self.other,) = cluster.others(leader)
        self.other.pause()
        self.addCleanup(self.other.resume)
        return leader

    def wait_for_commands(self, node, count):
        wait_for(lambda: metric(node, "invokekv_requests_in_flight") == count, f"{count} commands")

    def test_an_interrupted_write_is_uncertain(self):
        node = self.start_without_quorum()
        key = {"project": "default", "key": "k"}
        requests = [
            ("GET", "key", None, key),
            ("PUT", "key", {"value": "1"}, key),
            ("DELETE", "key", None, key),
            ("POST", "projects", {"name": "new"}, {}),
        ]
        with ThreadPoolExecutor(len(requests)) as pool:
            answers = [pool.submit(Api(node), *request, **query) for *request, query in requests]
            self.wait_for_commands(node, len(requests) + 1)  # PUT also reads the new version.
            node.stop()
        read, *writes = (code(answer.result()) for answer in answers)
        self.assertEqual(read, (503, "BUSY"))
        self.assertEqual(writes, [(503, "UNCERTAIN")] * 3)

    @big
    def test_a_request_waits_for_as_long_as_its_command(self):
        node = self.start_without_quorum()
        waiting, closed = Rest(self, node).connection, Rest(self, node).connection
        for count, connection in enumerate((waiting, closed), 1):
            connection.request("POST", f"/incr/{count}", headers={"Authorization": "Bearer any"})
            self.wait_for_commands(node, count)
        closed.sock.shutdown(socket.SHUT_WR)
        closed.sock.settimeout(180)
        response = closed.getresponse()  # This takes a minute.
        self.assertEqual(error((response.status, json.load(response))), (503, "UNCERTAIN"))
        self.other.resume()
        response = waiting.getresponse()
        self.assertEqual((response.status, json.load(response)), (200, {"result": 1}))
