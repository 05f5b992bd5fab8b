"""Steps about packages: building them, a failed upgrade, and an apt repository."""

import hashlib
import json
import os
import re
import shutil
import time
from pathlib import Path

from context import unchanged
from lab import ROOT, run


def next_packages(context):
    """Returns packages that pass for the next release. They are built on first use."""
    directory = os.path.join(context.lab.directory, "newer")
    if not os.path.exists(directory):
        run(os.path.join(ROOT, "scripts/package"), "--output", directory, "--next", timeout_s=1200)
    names = [name for name in os.listdir(directory) if re.match(r"invoke-kv_.*\.deb$", name)]
    return [os.path.join(directory, name) for name in names]


def step_packages(context):
    """the packages, where the example inventory finds them"""
    told = run(os.path.join(ROOT, "scripts/package"), timeout_s=1200)
    playbooks = os.path.join(ROOT, "ansible")
    ask = [
        "ansible",
        "localhost",
        "--playbook-dir",
        playbooks,
        "-m",
        "debug",
        "-a",
        "var=invoke_kv_package_files",
    ]
    shown = run(*ask, "-e", f"@{playbooks}/inventory/example/group_vars/invoke_kv.yml")
    context.packages = json.loads(shown.split("=>", 1)[1])["invoke_kv_package_files"]
    assert len(context.packages) == 1 and f"[{context.packages[0]}]" in told, (shown, told)


def package_versions(context):
    query = ["dpkg-query", "--show", "--showformat=${Version}", "invoke-kv"]
    return {number: host.execute(*query) for number, host in context.lab.hosts.items()}


def renamed(context, package, version, edits=None, server=None):
    """Returns a copy of the package with another version.

    `edits` maps a path in the package to (old text, new text). `server` replaces invoke-kvd."""
    tree = Path(context.lab.directory, "renamed")
    shutil.rmtree(tree, ignore_errors=True)
    run("dpkg-deb", "--raw-extract", package, tree)
    original = run("dpkg-deb", "--field", package, "Version").strip()
    for file in (tree / "DEBIAN").iterdir():
        file.write_text(file.read_text().replace(original, version))
    for path, (old, new) in (edits or {}).items():
        text = (tree / path).read_text()
        assert old in text, text
        (tree / path).write_text(text.replace(old, new))
    if server:
        (tree / "usr/bin/invoke-kvd").write_text(server)
        (tree / "DEBIAN/md5sums").unlink()  # dpkg computes the checksums when it unpacks
    name = os.path.basename(package).split("_")
    result = os.path.join(context.lab.directory, f"{name[0]}_{version}_{name[2]}")
    run("dpkg-deb", "--build", "-Znone", "--root-owner-group", tree, result)
    return result


def processes(context):
    show = ("systemctl", "show", "-p", "MainPID", "--value", "invoke-kv")
    return [context.host(number).execute(*show) for number in (1, 2, 3)]


def step_bad_upgrade(context):
    """a package whose server does not start: the first node gets its old one back"""
    before = context.versions()
    packages = package_versions(context)
    server = "#!/bin/sh\n[ $1 != --config ] || exit 1\n"
    package = renamed(context, context.packages[0], "9.0-1", server=server)
    good = context.packages
    running = processes(context)
    load = context.load()
    context.packages = [package]
    context.inventory(1, 2, 3, invoke_kv_wait_s=20)
    output = context.play("upgrade.yml", fails=True)
    context.packages = good
    context.inventory(1, 2, 3)
    context.finish(load)
    assert context.versions() == before, (before, context.versions())
    assert "did not become healthy" in output, output
    # All hosts are given the package's file before the first node is touched.
    restarted = [before for before, now in zip(running, processes(context)) if before != now]
    assert len(restarted) == 1, restarted
    assert package_versions(context) == packages, package_versions(context)
    unchanged(context, playbook="upgrade.yml")


def repository(context, name, packages):
    """A signed apt repository of these packages in the folder NAME of the lab; its public key."""
    directory = os.path.join(context.lab.directory, name)
    home = os.path.join(context.lab.directory, "gnupg")
    os.makedirs(directory, exist_ok=True)
    gpg = ["gpg", "--homedir", home, "--batch", "--yes", "--quiet"]
    if not os.path.exists(home):
        os.makedirs(home, mode=0o700)
        run(
            *gpg,
            "--passphrase",
            "",
            "--quick-generate-key",
            "packages@lab",
            "ed25519",
            "sign",
            "never",
        )
    for package in packages:
        shutil.copy(package, directory)
    lists = run("dpkg-scanpackages", "--multiversion", ".", cwd=directory).encode()
    now = time.strftime("%a, %d %b %Y %H:%M:%S UTC", time.gmtime())
    digest = hashlib.sha256(lists).hexdigest()
    release = f"Origin: lab\nLabel: lab\nDate: {now}\nSHA256:\n {digest} {len(lists)} Packages\n"
    for file_name, data in (("Packages", lists), ("Release", release.encode())):
        with open(os.path.join(directory, file_name), "wb") as file:
            file.write(data)
    run(
        *gpg,
        "--clearsign",
        "--output",
        os.path.join(directory, "InRelease"),
        os.path.join(directory, "Release"),
    )
    os.unlink(os.path.join(directory, "Release"))
    run(*gpg, "--armor", "--output", os.path.join(directory, "key.asc"), "--export", "packages@lab")
    run("gpgconf", "--homedir", home, "--kill", "all")
    return os.path.join(directory, "key.asc")


def repository_of_a_stranger(context):
    """A public key that signed nothing."""
    home = os.path.join(context.lab.directory, "stranger")
    os.makedirs(home, mode=0o700)
    gpg = ["gpg", "--homedir", home, "--batch", "--quiet"]
    run(
        *gpg, "--passphrase", "", "--quick-generate-key", "stranger@lab", "ed25519", "sign", "never"
    )
    run(*gpg, "--armor", "--output", f"{home}.asc", "--export", "stranger@lab")
    run("gpgconf", "--homedir", home, "--kill", "all")
    return f"{home}.asc"


def remove_dead(context, number):
    """A host whose power went is taken out of the cluster, and only that one."""
    context.host(number).power_cut()
    output = context.play(
        "remove-node.yml", "-e", f"node=kv{number}", "-e", "invoke_kv_wait_s=5", fails=True
    )
    assert "not healthy" in output, output
    output = context.play("remove-node.yml", "-e", "node=kv3", "-e", "dead=true", fails=True)
    assert "all other nodes must be up" in output, output
    context.play("remove-node.yml", "-e", f"node=kv{number}", "-e", "dead=true")
    context.lab.remove_host(number)
    context.lab.forget(number)
    context.inventory(1, 2, 3)
    status = context.wait_healthy()
    assert all(shard["voters"] == 3 for shard in status["shards"]), status


def step_repository(context):
    """a new host gets the package from a signed apt repository, all are upgraded from it"""
    lab = context.lab
    present = package_versions(context)
    assert len(set(present.values())) == 1, present
    key = repository(context, "repository", context.packages)
    address = lab.serve(os.path.join(lab.directory, "repository"))
    stranger = repository_of_a_stranger(context)
    lab.add_hosts(4)
    settings = {"invoke_kv_repository": address, "invoke_kv_repository_key": key}
    # What is not signed with the key is not taken.
    lab.write_inventory(
        (1, 2, 3, 4), invoke_kv_repository=address, invoke_kv_repository_key=stranger
    )
    output = context.play("add-node.yml", "-e", "node=kv4", fails=True)
    assert not os.path.exists(os.path.join(context.host(4).root, "usr/bin/invoke-kvd")), output
    lab.write_inventory((1, 2, 3, 4), **settings)
    context.play("add-node.yml", "-e", "node=kv4")
    context.wait_healthy(nodes=4)
    assert set(package_versions(context).values()) == set(present.values()), package_versions(
        context
    )
    # Only the new host has been told of it: the others have the package.
    context.play("site.yml")
    unchanged(context)
    later = renamed(context, context.packages[0], "99.1.0-1")
    repository(context, "repository", [later])
    load = context.load()
    context.play("upgrade.yml")
    context.finish(load)
    assert set(package_versions(context).values()) == {"99.1.0-1"}, package_versions(context)
    unchanged(context, playbook="upgrade.yml")
    # And back, from the repository too.
    back = present[1]
    context.play("upgrade.yml", "-e", f"invoke_kv_version={back}")
    assert set(package_versions(context).values()) == {back}, package_versions(context)
    remove_dead(context, 4)
    for host in lab.hosts.values():
        host.execute("rm", "/etc/apt/sources.list.d/invoke-kv.sources")
