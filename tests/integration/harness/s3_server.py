"""An S3-compatible store: OpenStack Swift, with all its parts in one process. It checks signatures,
and that they cover the headers that s3_rules.py requires.

    /usr/bin/python3 -P s3_server.py DIRECTORY PORT [ADDRESS]

It has the buckets `backups` and `versions`, which keeps them, for the access key test:key with the
secret `secret`, and says so with a line. Debian has Swift for the system's Python only, so that
this is a program of its own.

Releases up to 2cf15cd1 leave headers unsigned. For them, the file DIRECTORY/allow-unsigned suspends
the rules on headers for as long as it exists."""

# mypy: ignore-errors
import os
import runpy
import sys

import eventlet
import eventlet.wsgi

eventlet.monkey_patch()

from swift.account.server import AccountController  # noqa: E402
from swift.common import utils  # noqa: E402
from swift.common.http_protocol import SwiftHttpProtocol  # noqa: E402
from swift.common.ring import RingBuilder  # noqa: E402
from swift.common.swob import Request  # noqa: E402
from swift.common.middleware.versioned_writes import VersionedWritesMiddleware  # noqa: E402
from swift.common.wsgi import loadapp  # noqa: E402
from swift.container.server import ContainerController  # noqa: E402
from swift.obj.server import ObjectController  # noqa: E402

FILTERS = ["catch_errors", "gatekeeper", "listing_formats", "s3api", "tempauth", "copy", "slo"]
FILTERS += ["versioned_writes", "symlink"]
PARTS = {"account": AccountController, "container": ContainerController, "object": ObjectController}

# The harness is not on this program's path, because its modules would hide those of Python.
RULES = runpy.run_path(os.path.join(os.path.dirname(__file__), "s3_rules.py"))


class Memory:
    """In the place of memcached."""

    def __init__(self):
        self.values = {}

    def get(self, key, **_options):
        return self.values.get(key)

    def set(self, key, value, **_options):
        self.values[key] = value

    def delete(self, key, **_options):
        self.values.pop(key, None)


def with_memory(app):
    memory = Memory()

    def call(environ, start_response):
        environ["swift.cache"] = memory
        return app(environ, start_response)

    return call


def with_signing_rules(app, directory):
    def call(environ, start_response):
        # The other variables of `environ` include a default Content-Type that nobody sent.
        names = [name for name, _ in environ["headers_raw"]]
        error = RULES["check_signed_headers"](names, environ.get("HTTP_AUTHORIZATION", ""))
        if error is None or os.path.exists(os.path.join(directory, "allow-unsigned")):
            return app(environ, start_response)
        start_response("403 Forbidden", [("Content-Length", str(len(error)))])
        return [error]

    return call


def serve(app, port=0, address="127.0.0.1"):
    listener = eventlet.listen((address, port))
    log = utils.get_logger({}, "s3")
    eventlet.spawn(eventlet.wsgi.server, listener, app, log, protocol=SwiftHttpProtocol)
    return listener.getsockname()[1]


def start_part(directory, name):
    conf = {"devices": directory, "mount_check": "false", "swift_dir": directory}
    port = serve(PARTS[name](conf))
    ring = RingBuilder(1, 1, 0)
    place = {"region": 1, "zone": 1, "ip": "127.0.0.1", "port": port, "device": "disk"}
    ring.add_dev({"id": 0, "weight": 1, **place})
    ring.rebalance()
    ring.get_ring().save(os.path.join(directory, f"{name}.ring.gz"))


def make_proxy(directory):
    path = os.path.join(directory, "proxy.conf")
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"[DEFAULT]\nswift_dir = {directory}\n")
        file.write(f"[pipeline:main]\npipeline = {' '.join(FILTERS)} proxy-server\n")
        file.write("[app:proxy-server]\nuse = egg:swift#proxy\naccount_autocreate = true\n")
        for name in FILTERS:
            file.write(f"[filter:{name}]\nuse = egg:swift#{name}\n")
            if name == "s3api":
                file.write("location = test-1\n")
            if name == "versioned_writes":
                file.write("allow_object_versioning = true\n")
            if name == "tempauth":
                file.write("user_test_key = secret .admin\n")
    return loadapp(path)


def make_bucket(app, name, headers):
    while not isinstance(app, VersionedWritesMiddleware):
        app = app.app
    environ = {"REQUEST_METHOD": "PUT", "swift.authorize_override": True}
    request = Request.blank(f"/v1/AUTH_test/{name}", environ=environ, headers=headers)
    assert request.get_response(app).is_success


def main(directory, port, address="127.0.0.1"):
    os.makedirs(os.path.join(directory, "disk"))
    utils.HASH_PATH_SUFFIX = b"tests"
    for name in PARTS:
        start_part(directory, name)
    proxy = make_proxy(directory)
    serve(with_signing_rules(with_memory(proxy), directory), int(port), address)
    make_bucket(proxy, "backups", {})
    make_bucket(proxy, "versions", {"X-Versions-Enabled": "true"})
    print("ready", flush=True)
    while True:
        eventlet.sleep(3600)


main(*sys.argv[1:])
