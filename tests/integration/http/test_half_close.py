"""Blocking HTTP commands whose clients close their side after a long batch."""

import http.client
import json
import os
import socket

from generator.holdings import request
from harness.case import ClusterTest, asan
from harness.wait import wait_for

LOGIN = "default", "any"
SIZES = 17_000, 40_000  # A batch must fit into the receive buffer of the node's socket.
JOBS = "job", "j" * 1_200_000  # The response with the second job is streamed.


def post(path, body):
    return request(f"POST {path}", LOGIN, len(body), body)


def pop(key, size=0):
    return post("/", json.dumps(["BLPOP", key, 0]).encode().ljust(size))


def batches():
    """Yields keys, each with a batch of requests that contains one blocking pop of that key."""
    for size in SIZES:
        write = post("/set/k", b"v" * size)
        pipeline = json.dumps([["SET", "k", "v" * size], ["BLPOP", f"pipeline-{size}", 0]])
        yield f"long-{size}", [pop(f"long-{size}", size)]
        yield f"pipeline-{size}", [post("/pipeline", pipeline.encode())]
        yield f"last-{size}", [write, pop(f"last-{size}")]
        yield f"first-{size}", [pop(f"first-{size}"), write]
        yield f"many-{size}", [pop(f"many-{size}"), *[post("/ping", b"")] * (size // 100)]


class Client:
    def __init__(self, test, receive_buffer=0):
        self.test = test
        self.socket = socket.socket()
        test.addCleanup(self.socket.close)
        if receive_buffer:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.socket.settimeout(30)
        self.socket.connect(("127.0.0.1", test.node.http_port))
        if test.context:
            self.socket = test.context.wrap_socket(self.socket, server_hostname="127.0.0.1")
            test.addCleanup(self.socket.close)

    def half_close(self):
        socket.socket.shutdown(self.socket, socket.SHUT_WR)  # SSLSocket would stop decrypting.

    def send_batch(self, requests):
        """The node is paused, so that it receives the whole batch at once."""
        self.test.node.pause()
        os.waitpid(self.test.node.process.pid, os.WUNTRACED)  # A signal takes effect later.
        self.socket.sendall(b"".join(requests))
        self.half_close()
        self.test.node.resume()
        return self

    def read_bodies(self):
        """Returns the bodies of all responses up to the end of the connection."""
        bodies = []
        with self.socket.makefile("rb") as file:
            while status := file.readline():
                self.test.assertEqual(status, b"HTTP/1.1 200 OK\r\n")
                length = http.client.parse_headers(file)["Content-Length"]
                body = file.read(int(length or 0))
                while length is None and (chunk := file.read(int(file.readline(), 16) + 2)[:-2]):
                    body += chunk
                bodies.append(body.decode())
        return bodies

    def read_until_probed(self):
        received = b""
        while not (received == b"H" or received.endswith(b"}H")):
            part = self.socket.recv(1000)
            self.test.assertTrue(part, received)
            received += part


class HalfCloseTest(ClusterTest):
    def start(self, uses_tls=False):
        cluster = self.make_cluster(1, shards=1)
        if uses_tls:
            cluster.use_tls(clients="required")
        self.node = cluster.start()[1]
        self.context = cluster.tls if uses_tls else None

    def wait_for_clients(self, field, count):
        wait_for(lambda: int(self.node.info("clients")[field]) == count, f"{count} {field}")

    def send_all_batches(self):
        """Returns the key, the client and the number of requests of each batch."""
        sent = [(key, Client(self).send_batch(batch), len(batch)) for key, batch in batches()]
        self.wait_for_clients("blocked_clients", len(sent))
        return sent

    def assert_no_job_returns(self, keys):
        self.wait_for_clients("connected_clients", 1)
        self.assertIsNone(self.node.call("BLPOP", *keys, 0.5))

    def check_delivery(self):
        # With this setting, a delivery that the node doubts would return the job.
        self.node.call("CONFIG", "SET", "redeliver", "yes")
        for job in JOBS:
            sent = self.send_all_batches()
            # The node has checked all waiting clients at least once when this command times out.
            self.assertIsNone(self.node.call("BLPOP", "nothing", 2.5))
            for key, client, count in sent:
                self.node.call("RPUSH", key, job)
                bodies = client.read_bodies()
                self.assertEqual(len(bodies), count)
                self.assertEqual("".join(bodies).count(f'["{key}","{job}"]'), 1)
            self.assert_no_job_returns([key for key, *_ in sent])

    @asan
    def test_half_closed_clients_get_their_jobs(self):
        self.start()
        self.check_delivery()

    @asan
    def test_half_closed_clients_get_their_jobs_over_tls(self):
        self.start(uses_tls=True)
        self.check_delivery()

    def test_a_batch_of_pops_drains_a_list(self):
        self.start()
        jobs = [f"job-{n}" for n in range(200)]
        self.node.call("RPUSH", "jobs", *jobs)
        bodies = Client(self).send_batch([pop("jobs")] * len(jobs)).read_bodies()
        self.assertEqual(bodies, [f'{{"result":["jobs","{job}"]}}' for job in jobs])
        self.assert_no_job_returns(["jobs"])

    @asan
    def test_a_client_with_a_full_window_gets_its_job(self):
        self.start()
        self.node.call("SET", "long", "v" * 12_000)
        batch = [post("/get/long", b""), pop("jobs", SIZES[0])]
        for stops_node in (False, True):
            client = Client(self, receive_buffer=2048).send_batch(batch)
            self.wait_for_clients("blocked_clients", 1)
            self.node.call("RPUSH", "jobs", "job")
            self.wait_for_clients("blocked_clients", 0)
            if stops_node:
                self.node.stop()
                self.node.start()
            self.assertEqual(client.read_bodies()[1:], ['{"result":["jobs","job"]}'])
            self.assert_no_job_returns(["jobs"])

    @asan
    def test_a_client_that_leaves_at_any_stage_loses_no_job(self):
        self.start()
        for job, reads_probe in ((JOBS[0], False), (JOBS[0], True), (JOBS[1], True)):
            sent = self.send_all_batches()
            for key, client, _ in sent:
                # A socket that is closed without unread input sends no reset of its own accord.
                if reads_probe:
                    client.read_until_probed()
                client.socket.close()
                self.node.call("RPUSH", key, job)
            self.wait_for_clients("connected_clients", 1)
            for key, *_ in sent:
                wait_for(lambda key=key: self.node.call("LPOP", key) == job.encode(), "the job")
            self.assert_no_job_returns([key for key, *_ in sent])

    def test_a_half_close_ends_a_wait_after_a_long_batch_has_been_served(self):
        """A proxy can report a disconnection this way, so the exception must not last."""
        self.start()
        for is_pipelined in (False, True):
            client = Client(self)
            client.socket.sendall(pop("first", SIZES[0]))
            self.wait_for_clients("blocked_clients", 1)
            client.socket.sendall(pop("second") if is_pipelined else b"")
            self.node.call("RPUSH", "first", "job")
            self.assertIn(b'["first","job"]', client.socket.recv(1000))
            client.socket.sendall(b"" if is_pipelined else pop("second"))
            self.wait_for_clients("blocked_clients", 1)
            client.half_close()
            self.assertIn(b"HTTP/1.1 503 ", client.socket.recv(1000))
            self.wait_for_clients("blocked_clients", 0)
