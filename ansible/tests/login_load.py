"""Clients that use every kind of secret on every node: login_load.py CA_FILE ADDRESS ...

Each line on standard input is a JSON object that maps users to secrets. The clients switch to
them, and print the number of requests so far. The first failed request ends the program."""

import base64
import contextlib
import http.client
import json
import os
import select
import ssl
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../tests/integration"))

from harness.resp import Client  # noqa: E402

TLS = ssl.create_default_context(cafile=sys.argv[1])
TLS.check_hostname = False  # The test client always expects the name 127.0.0.1.


def scrape(address, login):
    headers = {"Authorization": "Basic " + base64.b64encode(":".join(login).encode()).decode()}
    connection = http.client.HTTPSConnection(address, 7301, context=TLS, timeout=60)
    with contextlib.closing(connection):
        connection.request("GET", "/metrics", headers=headers)
        response = connection.getresponse()
        assert b"invokekv_build_info" in response.read(), response.status


def connect(address, login):
    client = Client(7101, host=address, tls=TLS, credentials=login, timeout_s=60)
    client.call("PROJECT", "USE", "app")
    return client


def main():
    writes = 0
    key = os.urandom(8).hex()
    for line in sys.stdin:
        secrets = json.loads(line)
        monitor = ("prometheus", secrets.pop("prometheus"))
        pairs = [(address, login) for address in sys.argv[2:] for login in secrets.items()]
        lasting = [connect(*pair) for pair in pairs]
        print(writes, flush=True)
        while not select.select([sys.stdin], [], [], 0.2)[0]:
            for pair, kept in zip(pairs, lasting):
                with connect(*pair) as fresh:
                    for client in (fresh, kept):
                        writes += 1
                        assert client.call("INCR", key) == writes
            for address in sys.argv[2:]:
                scrape(address, monitor)
        for client in lasting:
            client.close()


if __name__ == "__main__":
    main()
