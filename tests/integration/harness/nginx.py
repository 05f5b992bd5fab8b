"""Runs nginx with the recipe in docs/api.md."""

import re
import socket
import subprocess
import unittest
from pathlib import Path

from harness.cluster import ROOT, Cluster, free_port
from harness.server import end_with_parent
from harness.wait import wait_for


def start_nginx(test: unittest.TestCase, cluster: Cluster, host: str) -> int:
    """Configures node 1, which must not be running yet, and returns the proxy's port."""
    port: int = free_port()
    blocks = dict(
        re.findall(r"```(\w+)\n(.*?)```", Path(ROOT, "docs/api.md").read_text("utf-8"), re.S)
    )
    settings = blocks["ini"].replace("kv.example.com", f"{host}:{port}")
    cluster[1].write_config(**dict(line.split(" = ") for line in settings.splitlines()))
    cluster.make_certificates()
    site = blocks["nginx"]
    for old, new in {
        ":7301": f":{cluster[1].http_port}",
        "listen 443": f"listen 127.0.0.1:{port}",
        "/etc/ssl/kv": cluster.certificate("node-1"),
    }.items():
        assert old in site, old
        site = site.replace(old, new)
    paths = "".join(
        f"{name}_temp_path nginx-{name};"
        for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    config = Path(cluster.directory, "nginx.conf")
    main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
    config.write_text(f"{main} http {{ access_log off; {paths}\n{site} }}", "utf-8")
    process = subprocess.Popen(
        ["/usr/sbin/nginx", "-e", "stderr", "-p", cluster.directory, "-c", config],
        preexec_fn=end_with_parent,
    )
    test.addCleanup(process.wait)
    test.addCleanup(process.kill)

    def is_listening() -> bool:
        assert process.poll() is None, "nginx has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_for(is_listening, "nginx to listen")
    return port
