"""Checks that apply to both Compose and Kubernetes."""

import base64
import http.client
import json
import os
import socket

ADMIN = "0123456789abcdef0123456789abcdef"


def request(address, host, path, authorization=None, body=None, tls=None):
    """Sends a request for the name `host` to `address`. Returns the status and the body."""
    connection = http.client.HTTPConnection(host, address[1])
    try:
        connection.sock = socket.create_connection(address, timeout=30)
        if tls:
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
        headers = {"Accept-Encoding": "gzip"} if path == "/" and not body else {}
        headers.update({"Authorization": authorization} if authorization else {})
        connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def basic(user, secret):
    return "Basic " + base64.b64encode(f"{user}:{secret}".encode()).decode()


def create_project(container):
    """Returns a token of the project `shop`, which has one key."""
    container.cli("project", "create", "shop")
    write(container, "hello")
    return container.cli("project", "token", "add", "shop", "readwrite")


def write(container, value):
    container.cli("--project", "shop", "set", "greeting", value)


def read(container):
    return container.cli("--project", "shop", "get", "greeting")


def check_http(address, host, token, tls=None):
    """The console, the API, the REST protocol and scripts work, but not without a login."""
    key = "/api/v1/key?project=shop&key=greeting"
    script = ["EVAL", "return cjson.encode({bit.bor(1, 2)})", "0"]
    for arguments, expected_status, expected_text in (
        (("/",), 200, b""),
        ((key, basic("shop", token)), 200, b'"hello"'),
        (("/", f"Bearer shop:{token}", script), 200, b'"[3]"'),
        ((key,), 401, b""),
    ):
        status, body = request(address, host, *arguments, tls=tls)
        assert status == expected_status and expected_text in body, (host, status, body[:300])


def wait_healthy(container):
    command = ("invoke-kv", "cluster", "status", "--wait-healthy", "--within", "3s")
    container.engine.wait_for(lambda: container.execute(*command).returncode == 0, "good health")


def check_memory(containers):
    """The nodes have a memory limit, and fit their settings to it."""
    host_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    status = json.loads(containers[0].execute("invoke-kv", "--json", "cluster", "status").stdout)
    for container, node in zip(containers, status["nodes"], strict=True):
        limit = min(container.spec.memory_bytes, host_bytes)
        assert node["memory_max_bytes"] >> 20 == limit // 2 >> 20, (node, limit)
        assert "need more memory" not in container.log()


def start_staggered(containers, is_ready):
    """Starts each node only when the previous one runs. None may stall or have to restart."""
    for container in containers:
        container.start()
        container.engine.wait_for(
            lambda: container.execute("invoke-kv-ready").stdout, f"{container.name} to listen", 40
        )
        assert container is containers[-1] or not is_ready(container)
    containers[0].engine.wait_for(lambda: all(map(is_ready, containers)), "the bootstrap", 40)
    wait_healthy(containers[0])
