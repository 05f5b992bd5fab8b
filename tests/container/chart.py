"""Renders the Helm chart, and installs it in a real Kubernetes API server."""

import json
import shutil
import subprocess
from unittest import SkipTest

from runtime import HOST, ROOT, attempt, released_file, run

CHART = ROOT / "packaging/helm/invoke-kv"
MANIFEST = ROOT / "packaging/container/kubernetes.yaml"
HERE = ROOT / "tests/container"


def require(*tools):
    missing = [tool for tool in tools if not shutil.which(tool)]
    if missing:
        raise SkipTest(f"needs {', '.join(missing)}")


def parse(manifests):
    """Returns the objects, after checking them against their schemas."""
    return json.loads(run("node", HERE / "manifests.mjs", input=manifests))


def render(*values):
    require("helm")
    return parse(run("helm", "template", "kv", CHART, *(f"--set={value}" for value in values)))


def find(objects, kind):
    (found,) = (item for item in objects if item["kind"] == kind)
    return found


def find_service(objects):
    return find([item for item in objects if item["metadata"]["name"] == "kv"], "Service")


def pod_template(workload):
    return workload["spec"].get("jobTemplate", workload)["spec"]["template"]


def values(_engine):
    """kubernetes.yaml matches the chart, and the chart refuses invalid values"""
    require("helm")
    run("helm", "lint", "--strict", CHART)
    generated = run(ROOT / "packaging/helm/render-manifest")
    assert generated == MANIFEST.read_text().strip(), "run packaging/helm/render-manifest"
    for value, reason in (
        ("replicaCount=5", "replicaCount"),
        ("nodes=0", "nodes"),
        ("service.sessionAffinity=Cookie", "sessionAffinity"),
        ("podLabels.app=other", "managed by the chart"),
        ("config.tls_clients=required,tls.secretName=tls", "needs tls.clientSecretName"),
        ("tls.clientSecretName=client", "requires tls.secretName"),
        ("pods=4", "must not exceed"),
        ("config.auth=off", "managed by the chart"),
        ("config.listen=0.0.0.0:6379", "must be 0.0.0.0:7101 or [::]:7101"),
        ("backup.target=s3://bucket", "require backup.secretName"),
        ("restore.enabled=true", "requires backup.target"),
        ("publicUrl=https://kv.example.org", "requires tls.secretName"),
        ("serviceMonitor.enabled=true,tls.secretName=tls", "require a credential"),
    ):
        done = attempt("helm", "template", "kv", CHART, "--set", value)
        assert done.returncode != 0 and reason in done.stderr, done
    text = run("helm", "template", "kv", CHART, "--set=config.peer_listen=[::]:7201")
    assert 'INVOKE_KVD_PEER_LISTEN, value: "[::]:7201"' in text, text
    settings = "config: {trailing_entries: 10000000, rebalance: no}"
    text = run("helm", "template", "kv", CHART, "--values=-", input=settings)
    assert 'ENTRIES, value: "10000000"' in text and 'REBALANCE, value: "no"' in text, text


def options(_engine):
    """the chart applies its values for the Service, the pods and the network policy"""
    assert find_service(render())["spec"]["sessionAffinity"] == "ClientIP"
    for kind, affinity in ("LoadBalancer", "ClientIP"), ("ClusterIP", "None"):
        service = find_service(render(f"service.type={kind},service.sessionAffinity={affinity}"))
        assert service["spec"]["sessionAffinity"] == affinity
    objects = render(
        "service.type=LoadBalancer,service.annotations.a=b",
        "serviceAccount.create=true,priorityClassName=high,podLabels.c=d,podAnnotations.e=f",
        "networkPolicy.enabled=true,networkPolicy.clients[0].podSelector.matchLabels.app=shop",
        "backup.claimName=backups",
    )
    service = find_service(objects)
    assert service["metadata"]["annotations"] == {"a": "b"}
    assert service["spec"]["type"] == "LoadBalancer"
    assert service["spec"]["sessionAffinity"] == "None"
    assert "sessionAffinityConfig" not in service["spec"]
    peers, clients = find(objects, "NetworkPolicy")["spec"]["ingress"]
    assert peers["ports"] == [{"port": 7201}] and {"port": 7201} not in clients["ports"]
    assert peers["from"] == [{"podSelector": find(objects, "StatefulSet")["spec"]["selector"]}]
    own, application = (source["podSelector"] for source in clients["from"])
    assert application == {"matchLabels": {"app": "shop"}}
    account = find(objects, "ServiceAccount")["metadata"]["name"]
    for kind in ("CronJob", "Deployment", "StatefulSet"):
        pod = pod_template(find(objects, kind))
        assert pod["spec"]["serviceAccountName"] == account
        assert pod["spec"]["priorityClassName"] == "high"
        assert pod["metadata"]["labels"]["app"] in own["matchExpressions"][0]["values"]
    assert pod["metadata"]["labels"] == {"app": "kv", "c": "d"}
    assert {"e", "prometheus.io/port"} <= pod["metadata"]["annotations"].keys()


def reused_values(engine):
    """the chart needs only the previous release's values, as in `helm upgrade --reuse-values`"""
    require("helm")
    chart = shutil.copytree(CHART, engine.directory / "chart")
    released = chart / "values.yaml"
    released.write_text(released_file("values.yaml", CHART.relative_to(ROOT)))
    # The installed values stay in effect, and those that were added since get their defaults.
    expected = parse(run("helm", "template", "kv", CHART, "--values", released))
    assert parse(run("helm", "template", "kv", chart)) == expected


def start_api_server(engine):
    """Returns the option that points kubectl and helm at the server."""
    directory = engine.directory
    run("openssl", "genrsa", "-out", directory / "accounts.key", "2048")
    (directory / "tokens").write_text("test,test,test,system:masters\n")
    etcd = ["etcd", "--data-dir=etcd"]
    server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs
        --advertise-address={HOST} --service-cluster-ip-range=10.94.8.0/24 --token-auth-file=tokens
        --service-account-issuer=test --service-account-key-file=accounts.key
        --service-account-signing-key-file=accounts.key""".split()
    for command in (etcd, server):
        log = engine.enter_context(open(directory / f"{command[0]}.log", "wb"))
        process = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
        engine.callback(engine.enter_context(process).kill)
    cluster = {"server": f"https://{HOST}:6443", "certificate-authority": "certs/apiserver.crt"}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": "test"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (directory / "kubeconfig").write_text(json.dumps(config))
    option = f"--kubeconfig={directory}/kubeconfig"
    probe = ("kubectl", option, "get", "--raw=/readyz")
    engine.wait_for(lambda: attempt(*probe).returncode == 0, "the API server", 300)
    return option


def admission(engine):
    """an API server admits the chart and all its pods under the `restricted` policy"""
    require("helm", "kubectl", "kube-apiserver", "etcd")
    target = (start_api_server(engine), "--namespace=kv")
    kubectl = ("kubectl", *target, f"--cache-dir={engine.directory}/cache")
    helm = ("helm", *target, "upgrade", "--install", "--reuse-values", "store", CHART)
    run(*kubectl, "create", "namespace", "kv")
    run(*kubectl, "label", "namespace", "kv", "pod-security.kubernetes.io/enforce=restricted")
    run(*kubectl, "create", "serviceaccount", "default")
    # Most fields of a StatefulSet are immutable, so the file must also apply over its predecessor.
    run(*kubectl, "apply", "--filename=-", input=released_file("kubernetes.yaml"))
    run(*kubectl, "apply", "--validate=strict", "--filename", MANIFEST)
    features = "tls.secretName=tls,backup.claimName=backups,zones.fromPodLabel=true"
    features += ",networkPolicy.enabled=true,serviceAccount.create=true"
    run(*helm, "--set", features + ",storage.className=fast,image.pullSecrets[0].name=registry")

    # The policy is enforced on pods, and no controller runs that would create them.
    def create_pod(spec):
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "p"}, "spec": spec}
        return attempt(*kubectl, "create", "--filename=-", input=json.dumps(pod))

    listed = run(*kubectl, "get", "statefulsets,deployments,cronjobs", "--output=json")
    workloads = json.loads(listed)["items"]
    assert len(workloads) == 4, listed
    for workload in workloads:
        spec = pod_template(workload)["spec"]
        for claim in workload["spec"].get("volumeClaimTemplates", []):
            name = claim["metadata"]["name"]
            spec["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
        done = create_pod(spec)
        assert done.returncode == 0, done.stderr
    del spec["securityContext"]
    assert "violates PodSecurity" in create_pod(spec).stderr

    assert "--set pods=3" in attempt(*helm, "--set=nodes=5").stderr
    for value, replicas in (
        ("nodes=5,pods=3", "3"),
        ("pods=5", "5"),
        ("pods=0", "0"),
        ("pods=5,restore.enabled=true", "5"),
        ("restore.enabled=false,image.tag=next", "5"),
    ):
        run(*helm, "--set", value)
        assert run(*kubectl, "get", "sts/store", "--output=jsonpath={.spec.replicas}") == replicas
    assert "one node at a time" in attempt(*helm, "--set=nodes=3,pods=3").stderr
    run(*helm, "--set=nodes=4,pods=4")
