"""Steps about packages: built, upgraded, gone back from, and taken from a repository."""

import hashlib
import json
import os
import re
import shutil
import time

from context import changes, unchanged
from lab import ROOT, run


def build_packages(directory, *options):
    run(os.path.join(ROOT, "scripts/package"), "--output", directory, *options, timeout_s=1200)
    names = [name for name in os.listdir(directory) if re.match(r"invoke-kv_.*\.deb$", name)]
    return [os.path.join(directory, name) for name in names]


def step_packages(context):
    """the packages, where the example inventory finds them, and those of a higher version"""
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
    context.former = context.packages
    context.newer = build_packages(os.path.join(context.lab.directory, "newer"), "--next")


def package_versions(context):
    query = ["dpkg-query", "--show", "--showformat=${Version}", "invoke-kv"]
    return {number: host.execute(*query) for number, host in context.lab.hosts.items()}


def renamed(context, package, version, changes_of_control=None):
    """The same package under another version."""
    tree = os.path.join(context.lab.directory, "renamed")
    shutil.rmtree(tree, ignore_errors=True)
    run("dpkg-deb", "--raw-extract", package, tree)
    control = os.path.join(tree, "DEBIAN/control")
    with open(control, encoding="utf-8") as file:
        text = re.sub(r"^Version: .*$", f"Version: {version}", file.read(), flags=re.MULTILINE)
    for old, new in (changes_of_control or {}).items():
        assert old in text, text
        text = text.replace(old, new)
    with open(control, "w", encoding="utf-8") as file:
        file.write(text)
    name = os.path.basename(package).split("_")
    result = os.path.join(context.lab.directory, f"{name[0]}_{version}_{name[2]}")
    run("dpkg-deb", "--build", "--root-owner-group", tree, result)
    return result


def step_upgrade(context):
    """upgrade.yml to a higher version under load: no operation fails, the leader goes last"""
    load = context.load()
    before = context.versions()
    context.packages = context.newer
    context.inventory(1, 2, 3)
    output = context.play("upgrade.yml")
    context.finish(load)
    after = context.versions()
    context.say(f"    {before} -> {after}")
    assert len(set(after.values())) == 1 and set(after.values()).isdisjoint(before.values()), (
        before,
        after,
    )
    led = {
        host: int(number) for number, host in re.findall(r"item=(\d+) (kv\d) \(shards led", output)
    }
    order = re.findall(r"changed: \[(kv\d)\] => \(item=timeout", output)
    context.say(f"    shards led: {led}; order: {order}")
    assert len(led) == 3 and order == sorted(order, key=lambda host: (led[host], host)), (
        led,
        order,
    )
    # As dpkg leaves it when the run is cut off before the restart.
    context.host(2).execute("sh", "-ec", "cd /usr/bin; cp -a invoke-kvd new; mv new invoke-kvd")
    counts = changes(context.play("upgrade.yml"))
    assert {host for host, count in counts.items() if count > 0} == {"kv2"}, counts


def step_go_back(context):
    """upgrade.yml goes back to what hosts kept, unless data is newer, and repairs broken hosts"""
    former = context.former[0]
    version = run("dpkg-deb", "--field", former, "Version").strip()
    old = renamed(context, former, "0.0.1-1", {"invoke-kv-level (= 3)": "invoke-kv-level (= 2)"})
    output = context.play(
        "upgrade.yml", "-e", json.dumps({"invoke_kv_package_files": [old]}), fails=True
    )
    assert "cannot be opened by releases before that" in output, output
    load = context.load()
    # As dpkg leaves it when it is cut off.
    state = "/^Package: invoke-kv$/,/^$/s/^Status: .*/Status: install reinstreq half-installed/"
    broken = "systemctl stop invoke-kv; echo >/usr/bin/invoke-kvd"
    broken += f"; sed -i '{state}' /var/lib/dpkg/status"
    context.host(2).execute("sh", "-ec", f"{broken}; ! systemctl start invoke-kv")
    output = context.play("upgrade.yml", "-e", f"invoke_kv_version={version}")
    context.finish(load)
    assert f"kv2: did not run, repaired with {version}" in output, output
    assert set(package_versions(context).values()) == {version}, package_versions(context)
    context.packages = context.former
    context.inventory(1, 2, 3)
    output = context.play("upgrade.yml")
    assert "There was nothing to do" in output and set(changes(output).values()) == {0}, output


def processes(context):
    show = ("systemctl", "show", "-p", "MainPID", "--value", "invoke-kv")
    return [context.host(number).execute(*show) for number in (1, 2, 3)]


def step_bad_upgrade(context):
    """a package whose server does not start: the first node gets its old one back"""
    before = context.versions()
    packages = package_versions(context)
    broken = os.path.join(context.lab.directory, "broken")
    tree = os.path.join(broken, "tree")
    os.makedirs(broken)
    run("dpkg-deb", "--raw-extract", context.packages[0], tree)
    with open(os.path.join(tree, "usr/bin/invoke-kvd"), "w", encoding="utf-8") as file:
        file.write("#!/bin/sh\n[ $1 != --config ] || exit 1\n")
    control = os.path.join(tree, "DEBIAN/control")
    with open(control, encoding="utf-8") as file:
        text = re.sub(r"^Version: .*$", "Version: 9.0-1", file.read(), flags=re.MULTILINE)
    with open(control, "w", encoding="utf-8") as file:
        file.write(text)
    package = os.path.join(broken, "invoke-kv_9.0-1_amd64.deb")
    run("dpkg-deb", "--build", "--root-owner-group", tree, package)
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
    assert "did not come back well" in output, output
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
