"""Runs kubernetes.yaml and the chart through the procedures of docs/kubernetes.md."""

import json
import re
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

from chart import MANIFEST, find, parse, render
from checks import (
    ADMIN, basic, check_http, check_memory, create_project, read, request, start_staggered, write,
)  # fmt: skip
from kubelet import Release
from runtime import HOST, ROOT, output_of, released_file, released_server, run, say

SETTINGS = "/etc/invoke-kv/backup/backup.conf"
FEATURES = (
    "tls.secretName=kv-tls",
    f"backup.target=s3://backups/kv?endpoint=http://{HOST}:9000&region=test-1",
    "backup.secretName=kv-backup,backup.encrypt=true,backup.user=jobs",
    "serviceMonitor.enabled=true,serviceMonitor.secretName=kv-monitor",
    "config.shards=2",
)


def check_service(release, tls=None):
    token = create_project(release.pods[0])
    host, port = release.service_port("http")
    for pod in release.pods:
        check_http((pod.address, port), host, token, tls)
    say("    the pods form a cluster, and serve HTTP under the service's name")


def check_quorum_recovery(release, *options):
    survivor, *lost = release.pods
    expected = read(survivor)
    release.lose_volumes(*lost)
    release.engine.wait_for(
        lambda: all("waiting for its nodes" in pod.log() for pod in lost), "the empty pods to wait"
    )
    assert survivor.execute("invoke-kv", "cluster", "status").returncode == 4
    recover = ("invoke-kv-start", "invoke-kv", "cluster", "recover", *options)
    shown = survivor.execute(*recover)
    plan = re.search(r"recovery plan (\w+)", shown.stdout)
    assert plan and "cannot restore" not in shown.stderr, shown
    output_of(survivor.execute(*recover, "--confirm", plan[1]))
    release.wait()
    assert read(survivor) == expected
    say("    two pods without volumes wait for a recovery, and then rejoin")


def check_delayed_stop(release):
    """A rollout begins with the last pod, even if the first one is down."""
    first, second, last = release.pods
    assert first.stop(grace_s=60) == 0
    release.engine.wait_for(lambda: release.is_ready(last), "the remaining pods to serve")
    with ThreadPoolExecutor() as pool:
        hook = pool.submit(release.pre_stop, last)
        assert not wait([hook], timeout=15).done, hook.result()
        write(second, "hello")
        first.start()
        hook.result()
    assert release.is_ready(first)
    say("    a pod does not stop while another one is down")


def manifest(engine):
    """kubernetes.yaml: a simultaneous bootstrap, HTTP, a lost volume and a lost quorum"""
    release = Release(engine, parse(MANIFEST.read_text()), {"kv-secrets": {"admin": ADMIN}})
    for pod in release.create_missing_pods():
        pod.start()
    engine.wait_for(lambda: all(map(release.is_ready, release.pods)), "the bootstrap", 40)
    release.wait()
    check_memory(release.pods)
    check_service(release)
    release.lose_volumes(release.pods[0])
    release.wait()
    assert read(release.pods[0]) == "hello"
    say("    a pod that lost its volume replaces itself")
    check_delayed_stop(release)
    check_quorum_recovery(release)


def ipv6(engine):
    """kubernetes.yaml and the plain image form a cluster on an IPv6 network"""
    engine.is_ipv6 = True
    release = Release(engine, parse(MANIFEST.read_text()), {"kv-secrets": {"admin": ADMIN}})
    first, second, _ = release.create_missing_pods()
    # Some network plugins add an IPv4 address for outgoing connections.
    run("ip", "-n", first.address, "address", "add", "169.254.172.2/22", "dev", "eth0")
    # A container engine does not set this variable.
    del second.spec.environment["KV_POD_IP"]
    for pod in release.pods:
        pod.start()
    release.wait()
    check_service(release)
    for pod in release.pods:
        output_of(pod.execute("invoke-kv-ready"))


def run_manual(directory, start):
    manual = (ROOT / "docs/kubernetes.md").read_text()
    (commands,) = re.findall(rf"(?ms)^    {start}.*?(?=^    kubectl)", manual)
    run("bash", "-ec", commands, cwd=directory)


def create_certificate(directory):
    """Runs the commands of the manual, and returns the contents of the Secret."""
    run_manual(directory, "names=")
    return {name: (directory / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")}


def start_object_store(engine):
    server = ROOT / "tests/integration/harness/s3_server.py"
    command = ["/usr/bin/python3", "-P", server, engine.new_directory(), "9000", HOST]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    engine.callback(engine.enter_context(process).kill)
    assert process.stdout.readline() == b"ready\n", "the S3 store did not start"


def scraper(release, tls):
    """Returns a function that reads a metric of the first pod, as the ServiceMonitor would."""
    (endpoint,) = find(release.objects, "ServiceMonitor")["spec"]["endpoints"]
    address = (release.pods[0].address, release.service_port(endpoint["port"])[1])
    target = (address, endpoint["tlsConfig"]["serverName"], endpoint["path"])
    assert endpoint["scheme"] == "https" and request(*target, tls=tls)[0] == 401
    login = basic("metrics", release.pods[0].cli("credential", "create", "metrics", "monitor"))

    def metric(name):
        page = request(*target, login, tls=tls)[1].decode()
        return max(float(value) for value in re.findall(rf"(?m)^{name}\b.* (\S+)$", page))

    return metric


def check_rolling_update(release, objects):
    """An application in another pod sees no error, and loses no write."""
    client = release.configure(release.engine.create("application"), release.stateful_set)
    client.spec.command = ["sleep", "infinity"]
    client.start()
    finished = threading.Event()

    def count():
        total = 0
        while not finished.wait(0.2):
            total += 1
            assert client.cli("--project", "shop", "incr", "counter") == str(total)
        return total

    release.objects = objects
    with ThreadPoolExecutor() as pool:
        counting = pool.submit(count)
        try:
            release.roll()
        finally:
            finished.set()
    assert counting.result() > 0
    say(f"    a rolling update fails none of {counting.result()} writes")


def upgrade(engine):
    """kubernetes.yaml: a rolling upgrade from the file and the server of the previous release"""
    objects = parse(released_file("kubernetes.yaml"))
    release = Release(engine, objects, {"kv-secrets": {"admin": ADMIN}})
    for pod in release.create_missing_pods():
        pod.spec.mounts.append(released_server())
        pod.start()
    release.wait()
    first = release.pods[0]

    def versions():
        status = first.execute("invoke-kv", "cluster", "status", "--json")
        return {node["version"] for node in json.loads(status.stdout)["nodes"]}

    current = first.cli("--version").split()[1]
    assert current not in versions()
    token = create_project(first)
    check_rolling_update(release, parse(MANIFEST.read_text()))
    release.wait()
    assert versions() == {current} and read(first) == "hello"
    host, port = release.service_port("http")
    check_http((first.address, port), host, token)


def check_scaling(release):
    def voters():
        status = release.pods[0].execute("invoke-kv", "cluster", "status", "--json")
        return {shard.get("voters") for shard in json.loads(status.stdout)["shards"]}

    check_rolling_update(release, render(*FEATURES, "nodes=4,pods=3"))
    release.objects = render(*FEATURES, "nodes=4,pods=4")
    (added,) = release.create_missing_pods()
    added.start()
    release.wait()
    assert voters() == {4}, voters()
    release.pods[0].cli("cluster", "remove", "4")
    release.pre_stop(release.pods[-1])
    release.pods.pop().stop()
    release.objects = render(*FEATURES, "nodes=3,pods=3")
    release.roll()
    release.wait()
    assert voters() == {3}, voters()
    say("    the cluster grows to four nodes, and shrinks again")


def check_backups(release, metric):
    first = release.pods[0]
    release.secrets["kv-backup"]["secret"] = first.cli("credential", "create", "jobs", "backup")
    output_of(release.create("CronJob").run())
    assert " verified " in first.cli("backup", "--list", SETTINGS)
    archiver = release.create("Deployment")
    archiver.start()
    write(first, "only in the archive")
    written = time.monotonic()

    def is_archived():
        margin_s = 3  # for the age of the metrics themselves
        return time.monotonic() - written - margin_s > metric("invokekv_archive_age_seconds") > 0

    release.engine.wait_for(is_archived, "the archiver")
    archiver.stop()

    release.objects = render(*FEATURES, "restore.enabled=true")
    assert find(release.objects, "CronJob")["spec"]["suspend"]
    assert find(release.objects, "Deployment")["spec"]["replicas"] == 0
    release.lose_volumes(*release.pods)
    release.wait()
    assert read(first) == "only in the archive"
    release.objects = render(*FEATURES)
    say("    the cluster is restored from an encrypted backup and archive in S3")


def create_secrets(engine):
    credentials = "aws_access_key_id = test:key\naws_secret_access_key = secret\n"
    return {
        "kv-secrets": {"admin": ADMIN},
        "kv-tls": create_certificate(engine.directory),
        "kv-backup": {"credentials": credentials, "key": "0123456789abcdef" * 4},
    }


def client_certificates(engine):
    """the chart with tls_clients=required: the probes, a lost volume, metrics and a backup"""
    secrets = create_secrets(engine)
    run_manual(engine.directory, r"openssl [^\n]*CN=kv-client")
    certificate, key = engine.directory / "client.crt", engine.directory / "client.key"
    secrets["kv-client"] = {"tls.crt": certificate.read_text(), "tls.key": key.read_text()}
    objects = render(*FEATURES, "config.tls_clients=required,tls.clientSecretName=kv-client")
    release = Release(engine, objects, secrets)
    first, *others = release.create_missing_pods()
    first.start()
    engine.wait_for(lambda: release.passes(first, "livenessProbe"), "the first pod to be live")
    assert not release.passes(first, "readinessProbe")
    for pod in others:
        pod.start()
    release.wait()
    tls = ssl.create_default_context(cadata=secrets["kv-tls"]["ca.crt"])
    with suppress(OSError):
        response = request((first.address, 7301), "kv", "/livez", tls=tls)
        raise AssertionError(f"a client without a certificate got {response}")
    tls.load_cert_chain(certificate, key)
    check_service(release, tls)
    (endpoint,) = find(objects, "ServiceMonitor")["spec"]["endpoints"]
    assert endpoint["tlsConfig"]["keySecret"] == {"name": "kv-client", "key": "tls.key"}
    assert scraper(release, tls)("invokekv_shards") == 2
    assert release.pre_stop(first).endswith("healthy")
    release.lose_volumes(first)
    release.wait()
    start_object_store(engine)
    secrets["kv-backup"]["secret"] = first.cli("credential", "create", "jobs", "backup")
    output_of(release.create("CronJob").run())
    assert " verified " in first.cli("backup", "--list", SETTINGS)


def helm(engine):
    """the chart with TLS: a staggered bootstrap, updates, scaling, a restore and a recovery"""
    secrets = create_secrets(engine)
    release = Release(engine, render(*FEATURES), secrets)
    tls = ssl.create_default_context(cadata=secrets["kv-tls"]["ca.crt"])
    start_staggered(release.create_missing_pods(), release.is_ready)
    check_service(release, tls)
    metric = scraper(release, tls)
    check_scaling(release)
    start_object_store(engine)
    check_backups(release, metric)
    output_of(release.create("CronJob").run())
    check_quorum_recovery(release, "--from", SETTINGS)
