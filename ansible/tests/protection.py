"""Steps about certificates, firewalls and secrets."""

import base64
import glob
import json
import os
import re
import subprocess

from context import changes, fingerprints, unchanged
from lab import PREFIX, run


def step_certificates(context):
    """rotate-certs.yml under load: new certificates, then a new authority"""
    first = fingerprints(context)
    load = context.load()
    context.play("rotate-certs.yml")
    second = fingerprints(context)
    assert set(first.values()).isdisjoint(second.values()), (first, second)
    context.finish(load)
    # Clients that know the old authority only: they keep their connections.
    load = context.load()
    # Cut short where the new authority is made, then started again: there is one new one, not two.
    context.play(
        "rotate-certs.yml",
        "-e",
        "authority=true",
        "-e",
        "invoke_kv_make_certs=/bin/false",
        fails=True,
    )
    unchanged(context)
    context.play("rotate-certs.yml", "-e", "authority=true")
    pki = os.listdir(os.path.join(context.lab.inventory, "pki/lab"))
    assert len([name for name in pki if name.startswith("ca.pem.old-")]) == 1, pki
    assert not [name for name in pki if name.startswith("trusted.pem")], pki
    third = fingerprints(context)
    assert set(second.values()).isdisjoint(third.values()), (second, third)
    load.stop_quietly()
    context.wait_healthy()
    context.finish(context.load())
    unchanged(context)
    # Nothing is put aside where nothing can be signed.
    key = os.path.join(context.lab.inventory, "pki/lab/ca.key")
    os.rename(key, key + ".elsewhere")
    before = sorted(os.listdir(os.path.dirname(key)))
    output = context.play("rotate-certs.yml", fails=True)
    assert "cannot sign certificates" in output, output
    assert sorted(os.listdir(os.path.dirname(key))) == before
    os.rename(key + ".elsewhere", key)


def scraped(context, path):
    """What Prometheus would make of the file with its targets."""
    parse = "import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))"
    groups = json.loads(run("/usr/bin/python3", "-c", parse, path))
    targets = [target for group in groups for target in group["targets"]]
    assert len(targets) == 3, groups
    assert all(group["labels"] == {"cluster": "lab"} for group in groups), groups
    for number, target in enumerate(targets, start=1):
        fetch = "import sys, urllib.request as web"
        fetch += "; print(web.urlopen(sys.argv[1], timeout=10).read().decode())"
        text = run(*context.lab.in_hub("python3", "-c", fetch, f"http://{target}/metrics"))
        assert re.search(
            rf'^invokekv_build_info\{{.*node="{number}".*\}} 1$', text, re.MULTILINE
        ), text[:2000]


def step_firewall(context):
    """firewall rules: nodes reach each other, others only where they may"""

    def reachable(port):
        probe = ["timeout", "3", "bash", "-c", f"exec 3<>/dev/tcp/{context.host(1).address}/{port}"]
        return (
            subprocess.run(context.lab.in_hub(*probe), check=False, capture_output=True).returncode
            == 0
        )

    assert reachable(7101) and reachable(7201)
    nobody = {"invoke_kv_firewall": True, "invoke_kv_client_sources": ["192.0.2.0/24"]}
    context.inventory(1, 2, 3, **nobody)
    context.play("site.yml")
    context.wait_healthy()
    assert not reachable(7101) and not reachable(7201)
    targets = os.path.join(context.lab.directory, "prometheus-targets.yml")
    monitored = {
        "invoke_kv_firewall": True,
        "invoke_kv_http_listen": "{{ invoke_kv_own_host }}:7301",
        "invoke_kv_http_sources": [f"{PREFIX}.254"],
        "invoke_kv_prometheus_targets_file": targets,
    }
    context.inventory(1, 2, 3, **monitored)
    context.play("site.yml")
    assert reachable(7101) and not reachable(7201)
    scraped(context, targets)
    unchanged(context)
    context.inventory(1, 2, 3)
    context.play("site.yml")
    assert reachable(7101) and reachable(7201)
    for host in context.lab.hosts.values():
        assert "invoke" not in host.execute("cat", "/etc/nftables.conf")


def step_secrets(context):
    """no secret, token or private key in what playbooks say with -vvv --diff, nor in any journal"""
    lab = context.lab
    # Secrets that change are those that a diff would show.
    fresh = "Fresh" + os.urandom(16).hex()
    context.inventory(1, 2, 3, invoke_kv_admin_secret=fresh)
    counts = changes(context.play("site.yml", "--check", "--diff", "-vvv"))
    assert all(count > 0 for count in counts.values()), counts
    context.inventory(1, 2, 3)
    with lab.vault(invoke_kv_admin_secret=fresh) as password:
        counts = changes(
            context.play("site.yml", "--check", "--diff", "-vvv", "--vault-password-file", password)
        )
        assert all(count > 0 for count in counts.values()), counts
    # As with a PKI of one's own: nobody here can sign.
    authority = os.path.join(lab.inventory, "pki/lab/ca.key")
    os.rename(authority, f"{authority}.elsewhere")
    unchanged(context, "--diff", "-vvv")
    os.rename(f"{authority}.elsewhere", authority)
    wanted = {"a secret that changes": fresh, **context.secrets}
    # Of all clusters that there were.
    for path in glob.glob(f"{lab.inventory}/secrets/*/*") + glob.glob(
        f"{lab.inventory}/pki/*/*.key*"
    ):
        name = os.path.relpath(path, lab.inventory)
        with open(path, encoding="utf-8") as file:
            text = file.read()
        if name.startswith("secrets/"):
            wanted[name] = text.strip()
        else:
            # The lines that are the key's own; the first is alike in all keys of a kind.
            wanted.update({f"{name}:{i}": line for i, line in enumerate(text.splitlines()[2:-1])})
    with open(lab.key, encoding="utf-8") as file:
        wanted["key of ssh"] = file.read().splitlines()[3]
    lengths = {name: len(value) for name, value in wanted.items()}
    assert len(wanted) >= 10 and min(lengths.values()) >= 16, lengths
    texts = {f"output {i}": text for i, text in enumerate(lab.outputs)}
    texts.update(
        {f"journal of a host that is gone, {i}": text for i, text in enumerate(lab.journals)}
    )
    texts.update({f"journal of {host.name}": host.journal() for host in lab.hosts.values()})
    for host in lab.hosts.values():
        assert "invoke-kv" in texts[f"journal of {host.name}"], f"{host.name} has no journal"
        with open(
            os.path.join(host.directory, "console.log"), encoding="utf-8", errors="replace"
        ) as file:
            texts[f"console of {host.name}"] = file.read()
    seen = []
    for name, value in wanted.items():
        forms = (value, base64.b64encode(value.encode()).decode().rstrip("=")[:-2])
        seen += [
            f"{name} in {where}"
            for where, text in texts.items()
            if any(form in text for form in forms)
        ]
    assert not seen, seen
    size = sum(map(len, texts.values()))
    context.say(f"    {len(wanted)} secrets, in none of {len(texts)} texts of {size // 1024} KiB")
