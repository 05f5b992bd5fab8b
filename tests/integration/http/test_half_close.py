"""Blocking HTTP commands whose clients close their side after a long batch."""

import http.client
import json
import socket

from generator.holdings import request
from harness.case import ClusterTest, asan
from harness.wait import wait_for

LOGIN = "default", "any"
SIZES = 17_000, 40_000, 150_000


def post(path, body):
    return request(f"POST {path}", LOGIN, len(body), body)


def batches(key, size):
    """Returns batches of requests, each of which contains one blocking pop of `key`."""
    command = json.dumps(["BLPOP", key, 0]).encode()
    pop, write = post("/", command), post("/set/k", b"v" * size)
    shapes = {
        "long": [post("/", command.ljust(size))],
        "pipeline": [post("/pipeline", b'[["SET", "k", "%s"], %s]' % (b"v" * size, command))],
        "last": [write, pop],
    }
    if size < 50_000:  # The end of the input must fit into the node's receive buffer.
        shapes.update(first=[pop, write], many=[pop, *[post("/ping", b"")] * (size // 100)])
    return shapes


class Batch:
    def __init__(self, test, requests):
        self.count = len(requests)
        self.socket = socket.create_connection(("127.0.0.1", test.node.http_port), 30)
        test.addCleanup(self.socket.close)
        if test.context:
            self.socket = test.context.wrap_socket(self.socket, server_hostname="127.0.0.1")
            test.addCleanup(self.socket.close)
        self.socket.sendall(b"".join(requests))
        socket.socket.shutdown(self.socket, socket.SHUT_WR)  # SSLSocket would stop decrypting.

    def read_bodies(self):
        bodies = b""
        with self.socket.makefile("rb") as file:
            for _ in range(self.count):
                status = file.readline()
                body = file.read(int(http.client.parse_headers(file)["Content-Length"]))
                assert status == b"HTTP/1.1 200 OK\r\n", (status, body)
                bodies += body
        return bodies


class HalfCloseTest(ClusterTest):
    def start(self, uses_tls=False):
        cluster = self.make_cluster(1, shards=1)
        if uses_tls:
            cluster.use_tls(clients="required")
        self.node = cluster.start()[1]
        self.context = cluster.tls if uses_tls else None

    def wait_for_blocked(self, count):
        wait_for(lambda: int(self.node.info("clients")["blocked_clients"]) == count,
                 f"{count} commands to block")

    def send_all_batches(self):
        """Returns the waiting clients by their keys."""
        clients = {}
        for size in SIZES:
            for shape in batches("", size):
                key = f"jobs-{size}-{shape}"
                clients[key] = Batch(self, batches(key, size)[shape])
        self.wait_for_blocked(len(clients))
        return clients

    def check_delivery(self):
        # With this setting, a delivery that the node doubts would return the element.
        self.node.call("CONFIG", "SET", "redeliver", "yes")
        clients = self.send_all_batches()
        # The node has checked all waiting clients at least once when this command times out.
        self.assertIsNone(self.node.call("BLPOP", "nothing", 2.5))
        for key, client in clients.items():
            self.node.call("RPUSH", key, "job")
            self.assertIn(b'["%s","job"]' % key.encode(), client.read_bodies())
            self.assertEqual(client.socket.recv(1), b"")
        self.assertIsNone(self.node.call("BLPOP", *clients, 0.5))

    @asan
    def test_half_closed_clients_get_their_elements(self):
        self.start()
        self.check_delivery()

    @asan
    def test_half_closed_clients_get_their_elements_over_tls(self):
        self.start(uses_tls=True)
        self.check_delivery()

    def test_a_batch_of_pops_drains_a_list(self):
        self.start()
        jobs = [f"job-{n}" for n in range(200)]
        self.node.call("RPUSH", "jobs", *jobs)
        bodies = Batch(self, [post("/blpop/jobs", b"0")] * len(jobs)).read_bodies()
        self.assertEqual(bodies.decode(), "".join(f'{{"result":["jobs","{job}"]}}' for job in jobs))
        self.assertEqual(self.node.call("LLEN", "jobs"), 0)

    @asan
    def test_a_client_that_leaves_at_any_stage_loses_no_element(self):
        self.start()
        for reads_probe in (False, True):
            clients = self.send_all_batches()
            for key, client in clients.items():
                # A socket that is closed without unread input sends no reset of its own accord.
                received = b""
                while reads_probe and not (received == b"H" or received.endswith(b"}H")):
                    received += client.socket.recv(1000)
                client.socket.close()
                self.node.call("RPUSH", key, "job")
            self.wait_for_blocked(0)
            for key in clients:
                wait_for(lambda key=key: self.node.call("LPOP", key) == b"job", f"{key} to return")
