"""What meets operators: first runs, hosts that are down, an inventory too many, a disk of its own.
Each step leaves a cluster of three that is well, like all steps."""

import json
import os
import re
import shutil
import subprocess
import time

from context import Context, changes, fingerprints, standing, unchanged
from lab import PREFIX, ROOT, run

HANDED_OVER = re.compile(r"^import \{ connect \}.*^console\.log\([^\n]*$", re.MULTILINE | re.DOTALL)


def mount_data(context: Context, *numbers: int) -> None:
    """The data directory becomes a mount point, as of a disk of its own."""
    script = """
        was=$(systemctl is-active invoke-kv) || true
        [ "$was" != active ] || systemctl stop invoke-kv
        install -d /srv/disk/lost+found /var/lib/invoke-kv
        [ -z "$(ls -A /var/lib/invoke-kv)" ] || cp -a /var/lib/invoke-kv/. /srv/disk/
        mount --bind /srv/disk /var/lib/invoke-kv
        if [ "$was" = active ]; then
            chown invoke-kv:invoke-kv /srv/disk
            systemctl start invoke-kv
        fi"""
    for number in numbers:
        context.host(number).execute("sh", "-euc", script)


def unmount_data(context: Context, *numbers: int) -> None:
    script = "systemctl stop invoke-kv; umount /var/lib/invoke-kv; rm -rf /var/lib/invoke-kv"
    script += "; mv /srv/disk /var/lib/invoke-kv; systemctl start invoke-kv"
    for number in numbers:
        context.host(number).execute("sh", "-euc", script)


def without_python(context: Context, number: int) -> None:
    """The package is to be had from Debian's mirror, which the lab plays."""
    host = context.host(number)
    mirror = os.path.join(context.lab.directory, "mirror")
    tree = os.path.join(context.lab.directory, "python3")
    os.makedirs(os.path.join(tree, "DEBIAN"))
    os.makedirs(os.path.join(tree, "usr/bin"))
    os.makedirs(mirror)
    real = os.path.basename(os.path.realpath(os.path.join(host.root, "usr/bin/python3")))
    os.symlink(real, os.path.join(tree, "usr/bin/python3"))
    version = host.execute("dpkg-query", "--show", "--showformat=${Version}", "python3")
    fields = [
        "Package: python3",
        f"Version: {version}",
        "Architecture: all",
        "Maintainer: lab <lab@lab>",
    ]
    fields += [
        "Provides: python3-minimal",
        "Multi-Arch: allowed",
        "Description: the name of the interpreter",
        "",
    ]
    with open(os.path.join(tree, "DEBIAN/control"), "w", encoding="utf-8") as file:
        file.write("\n".join(fields))
    run("dpkg-deb", "--build", "--root-owner-group", tree, os.path.join(mirror, "python3.deb"))
    with open(os.path.join(mirror, "Packages"), "w", encoding="utf-8") as file:
        file.write(run("dpkg-scanpackages", ".", cwd=mirror))
    source = f"deb [trusted=yes] {context.lab.serve(mirror, port=8001)} ./"
    host.execute("sh", "-c", f"echo '{source}' >/etc/apt/sources.list")
    host.execute("dpkg", "--purge", "--force-depends", "python3", "python3-minimal")
    assert host.execute("sh", "-c", "command -v python3", check=False).returncode != 0


def paste_into_application(context: Context, output: str) -> None:
    """Runs the lines that site.yml ends with, as a program of somebody who has the npm package."""
    told = re.search(r'"msg": ("The cluster lab is ready.*")', output)
    found = HANDED_OVER.search(json.loads(told[1])) if told else None
    assert found, output[-4000:]
    folder = os.path.join(context.lab.directory, "application")
    os.makedirs(os.path.join(folder, "node_modules"))
    os.symlink(os.path.join(ROOT, "client/nodejs"), os.path.join(folder, "node_modules/invoke-kv"))
    program = os.path.join(folder, "first.mjs")
    with open(program, "w", encoding="utf-8") as file:
        file.write(found[0] + "\nawait store.close();\n")
    if shutil.which("node") is None:
        context.say("    SKIPPED the application: needs node")
        return
    shown = run(*context.lab.in_hub("node", program), timeout_s=300)
    assert shown.strip() == "hello", shown


def step_site(context: Context) -> None:
    """site.yml makes a cluster of three blank hosts, and ends with lines for an application"""
    context.lab.add_hosts(1, 2, 3)
    context.inventory(1, 2, 3)
    context.play("site.yml", "--check", "--diff")
    output = context.play("site.yml", "--limit", "kv1", fails=True)
    assert "Bootstrapping requires all" in output, output
    nowhere = '{"invoke_kv_package_files": ["/nowhere.deb"]}'
    output = context.play("site.yml", "-e", nowhere, fails=True)
    assert "build the packages with scripts/package" in output, output
    context.inventory(1)
    output = context.play("site.yml", fails=True)
    assert "fewer_than_three" in output, output
    context.inventory(1, 2, 3)
    assert not os.path.exists(os.path.join(context.host(1).root, "usr/bin/invoke-kvd"))
    without_python(context, 3)
    # With a wrong address the nodes never meet. A second run with the right one is enough.
    wrong = "{{ 'kv9' if invoke_kv_node_id == 3 else ansible_host }}"
    context.inventory(1, 2, 3, invoke_kv_address=wrong, invoke_kv_wait_s=5)
    context.play("site.yml", fails=True)
    # The cluster is handed over, and what is wrong with its backups said. YAML makes this of 22:30.
    context.inventory(1, 2, 3, invoke_kv_backup_target="/srv/nowhere", invoke_kv_backup_at=1350)
    output = context.play("site.yml", fails=True)
    assert "cannot back it up to /srv/nowhere" in output, output
    assert "at = 22:30" in context.host(1).execute("cat", "/etc/invoke-kv/backup.conf")
    context.inventory(1, 2, 3)
    assert "configures no backups" in context.play("site.yml")
    # Somebody wanted backups: that none can be made is told until he says that none are wanted.
    problems = context.host(1).status()["problems"]
    assert any("backups fail on kv1" in problem for problem in problems), problems
    context.host(1).cli("backup", "--forget", "/etc/invoke-kv/backup.conf")
    status = context.wait_healthy()
    assert all(shard["voters"] == 3 for shard in status["shards"]), status
    paste_into_application(context, output)


def step_strangers(context: Context) -> None:
    """a second inventory for the same hosts is refused by name, and changes nothing"""
    before = standing(context)
    lab = context.lab
    here = os.path.join(lab.inventory, "hosts.json")
    with open(here, encoding="utf-8") as file:
        inventory = json.load(file)
    elsewhere = os.path.join(lab.directory, "second")
    os.makedirs(elsewhere)
    hosts = os.path.join(elsewhere, "hosts.json")

    def refused(playbook: str, *arguments: str, **settings: object) -> str:
        inventory["invoke_kv"]["vars"].update(settings)
        with open(hosts, "w", encoding="utf-8") as file:
            json.dump(inventory, file)
        return str(context.play(playbook, *arguments, fails=True, inventory=hosts))

    output = refused("site.yml")
    assert "second/pki/lab does not have" in output, output
    shutil.copytree(os.path.join(lab.inventory, "pki"), os.path.join(elsewhere, "pki"))
    output = refused("site.yml")
    assert "whose secrets this inventory does not have" in output, output
    assert not os.path.exists(os.path.join(elsewhere, "secrets"))
    output = refused("site.yml", invoke_kv_cluster="other")
    assert "kv1 is node 1 of the cluster lab" in output, output
    output = refused("restore.yml", "-e", "confirm=other", "-e", f"backup={elsewhere}")
    assert "-e instead_of=lab" in output, output
    shutil.rmtree(elsewhere)
    assert standing(context) == before, f"{before}\n{standing(context)}"


def step_host_down(context: Context) -> None:
    """with a host down, site.yml and backup.yml do what can be done; later site.yml catches up"""
    context.host(1).power_cut()
    context.lab.disconnect()
    context.play("backup.yml")
    assert context.host(2).execute("ls", "/var/backups/invoke-kv").strip()
    context.inventory(1, 2, 3, invoke_kv_settings={"slow_ms": 900})
    output = context.play("site.yml")
    assert "kv1 did not answer, and was skipped" in output, output
    assert "kv2, kv3 must then restart" in output, output
    assert "slow_ms = 900" in context.host(2).execute("cat", "/etc/invoke-kv/invoke-kvd.conf")
    context.host(1).boot()
    context.wait_healthy()
    # One that systemd gave up on is started as well.
    folder = "/run/systemd/system/invoke-kv.service.d"
    limit = "[Unit]\\nStartLimitBurst=3\\n[Service]\\nRestartSec=0"
    limit += "\\nExecStartPre=/usr/bin/test ! -e /run/broken"
    script = f"""
        mkdir -p {folder}; printf '{limit}\\n' >{folder}/zz.conf; systemctl daemon-reload
        touch /run/broken; systemctl restart invoke-kv || true
        while [ "$(systemctl is-active invoke-kv)" != failed ]; do sleep 0.2; done
        rm /run/broken; ! systemctl start invoke-kv"""
    context.host(3).execute("sh", "-euc", script)
    context.play("site.yml")
    context.host(3).execute("sh", "-euc", f"rm -r {folder}; systemctl daemon-reload")
    context.wait_healthy()
    for host in context.lab.hosts.values():
        assert host.execute("sh", "-c", "ls /run/invoke-kv.restart", check=False).returncode != 0
    context.inventory(1, 2, 3)
    context.play("site.yml")


def step_cut_off(context: Context) -> None:
    """what a run had written when it was cut off, the next one has the node take"""
    host = context.host(1)

    def cut_off(**settings: object) -> None:
        # It ends where it asks for that name.
        unknown = {"invoke_kv_firewall": True, "invoke_kv_client_sources": ["nobody.lab"]}
        context.inventory(1, 2, 3, **unknown, **settings)
        output = context.play("site.yml", "--limit", "kv1", fails=True)
        assert "cannot resolve nobody.lab" in output, output
        context.inventory(1, 2, 3, **settings)
        context.play("site.yml", "--limit", "kv1")

    def process() -> str:
        return str(host.execute("systemctl", "show", "-p", "MainPID", "--value", "invoke-kv"))

    before, shown = process(), fingerprints(context)[1]
    for kind in ("pem", "key"):
        os.unlink(os.path.join(context.lab.inventory, f"pki/lab/node-1.{kind}"))
    cut_off()
    assert process() == before and fingerprints(context)[1] != shown
    cut_off(invoke_kv_settings={"slow_ms": 900})
    assert process() != before
    context.inventory(1, 2, 3)
    context.play("site.yml")


def step_new_secret(context: Context) -> None:
    """an administrator's secret changes while nodes run and clients stay"""

    def processes() -> list[str]:
        show = ("systemctl", "show", "-p", "MainPID", "invoke-kv")
        return [str(context.host(n).execute(*show)) for n in (1, 2, 3)]

    before = processes()
    context.inventory(1, 2, 3, invoke_kv_admin_secret="another-" + os.urandom(12).hex())
    context.play("site.yml")
    context.play("status.yml")
    context.inventory(1, 2, 3)
    context.play("site.yml")
    assert processes() == before, (before, processes())


def step_own_disk(context: Context) -> None:
    """data on a disk of its own is restored and replaced; what cannot be is refused before"""
    mount_data(context, 1, 2, 3)
    context.wait_healthy()
    context.host(1).cli("project", "create", "shop", check=False)
    context.host(1).cli("--project", "shop", "set", "disk", "its own")
    fetched = os.path.join(context.lab.directory, "own-disk")
    context.play("backup.yml", "-e", f"invoke_kv_backup_fetch_dir={fetched}")
    backup = os.path.join(fetched, "lab", os.listdir(os.path.join(fetched, "lab"))[0])
    before = standing(context)
    context.host(3).execute(
        "sh", "-c", "mkdir /var/lib/invoke-kv/more; mount -t tmpfs tmpfs /var/lib/invoke-kv/more"
    )
    arguments = ["-e", "confirm=lab", "-e", f"backup={backup}"]
    output = context.play("restore.yml", *arguments, fails=True)
    assert "is a separate mount point" in output, output
    context.host(3).execute(
        "sh", "-c", "umount /var/lib/invoke-kv/more; rmdir /var/lib/invoke-kv/more"
    )
    assert standing(context) == before, f"{before}\n{standing(context)}"
    context.play("restore.yml", *arguments)
    context.wait_healthy()
    assert context.host(2).cli("--project", "shop", "get", "disk").strip() == "its own"
    context.play("replace-node.yml", "-e", "node=kv2")
    context.wait_healthy()
    aside = (
        context.host(2).execute("sh", "-c", "ls -d /var/lib/invoke-kv/replaced-*/identity").split()
    )
    assert len(aside) == 2, aside
    unmount_data(context, 1, 2, 3)
    context.wait_healthy()


def firewall(
    context: Context, number: int, settings: dict[str, object], fails: bool = False
) -> str:
    """The part of the role that writes the rules, on one host."""
    path = os.path.join(context.lab.directory, "firewall.yml")
    role = {"name": "invoke_kv", "tasks_from": "firewall.yml"}
    tasks = [{"ansible.builtin.include_role": role}]
    play = {
        "hosts": f"kv{number}",
        "gather_facts": False,
        "become": True,
        "vars": settings,
        "tasks": tasks,
    }
    with open(path, "w", encoding="utf-8") as file:
        json.dump([play], file)
    return str(context.play(path, fails=fails))


def step_own_rules(context: Context) -> None:
    """the host's own firewall rules stand whatever becomes of the role's; those hold no names"""
    host = context.host(1)
    rules = (
        "flush ruleset\\ntable inet own { chain input { type filter hook input priority 0; }; }\\n"
    )
    host.execute(
        "sh", "-c", f"printf '{rules}' >/etc/nftables.conf; systemctl enable --now nftables"
    )
    monitor = f"{PREFIX}.254 monitor.lab\\nfd93::fe monitor.lab\\n"
    host.execute(
        "sh", "-c", f"ip address add fd93::1/64 dev eth0 nodad; printf '{monitor}' >>/etc/hosts"
    )
    wanted: dict[str, object] = {
        "invoke_kv_firewall": True,
        "invoke_kv_http_sources": ["monitor.lab"],
    }
    firewall(context, 1, wanted)
    assert set(changes(firewall(context, 1, wanted)).values()) == {0}
    table = host.execute("nft", "list", "table", "inet", "invoke_kv")
    assert f"{PREFIX}.254" in table and "fd93::fe" in table, table
    file = "/etc/nftables.d/invoke-kv.nft"
    assert "monitor" not in host.execute("cat", file)
    tables = ("nft", "list", "tables")
    for command in ("reload", "restart"):
        host.execute("systemctl", command, "nftables")
        deadline = time.monotonic() + 20
        while "inet invoke_kv" not in host.execute(*tables):
            assert time.monotonic() < deadline, f"{command}: {host.execute(*tables)}"
            time.sleep(0.2)
        assert "inet own" in host.execute(*tables)
    # A name that nobody knows any more, and a damaged file.
    wanted["invoke_kv_http_sources"] = ["nobody.lab"]
    output = firewall(context, 1, wanted, fails=True)
    assert "cannot resolve nobody.lab" in output, output
    host.execute(
        "sh", "-c", f"echo nonsense >{file}; ! systemctl restart nftables invoke-kv-firewall"
    )
    assert "inet own" in host.execute(*tables)
    firewall(context, 1, {})
    found = host.execute(*tables)
    assert "inet own" in found and "invoke_kv" not in found, found
    host.execute("sh", "-c", "systemctl disable --now nftables; echo >/etc/nftables.conf")


def s3_folder(context: Context, port: int) -> str:
    return os.path.join(context.lab.directory, f"s3-{port}")


def s3_store(context: Context, port: int = 9000) -> str:
    """An S3-compatible store on the lab's network: the target for backups."""
    folder = s3_folder(context, port)
    os.makedirs(folder)
    server = os.path.join(ROOT, "tests/integration/harness/s3_server.py")
    command = context.lab.in_hub(
        "/usr/bin/python3", "-P", server, folder, str(port), f"{PREFIX}.254"
    )
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    context.lab.servers.append(process)
    assert (
        process.stdout is not None and process.stdout.readline() == b"ready\n"
    ), "the S3 store does not start"
    return f"s3://backups/lab?endpoint=http://{PREFIX}.254:{port}&region=test-1"


def step_moment(context: Context) -> None:
    """the nodes back themselves up to an S3 store; restore.yml brings a moment back"""
    context.secrets["the key of the backups"] = key = os.urandom(32).hex()
    wanted = {
        "invoke_kv_backup_target": s3_store(context),
        "invoke_kv_backup_key": key,
        "invoke_kv_backup_access_key": "test:key",
        "invoke_kv_backup_secret_key": "secret",
        "invoke_kv_backup_at": "00:00",
    }
    context.inventory(1, 2, 3, **wanted)
    context.play("site.yml", "--diff")
    unchanged(context)
    host = context.host(1)
    files = [f"/etc/invoke-kv/backup.{kind}" for kind in ("conf", "credentials", "key", "secret")]
    modes = host.execute("stat", "-c", "%a %U:%G", *files).splitlines()
    assert modes == ["640 root:invoke-kv"] * 4, modes
    host.execute("systemctl", "start", "invoke-kv-backup.service", timeout_s=300)
    host.cli("project", "create", "shop", check=False)
    host.cli("--project", "shop", "set", "moment", "before")
    time.sleep(5)
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    time.sleep(5)
    host.cli("--project", "shop", "set", "moment", "after")
    time.sleep(15)
    output = context.play("restore.yml", "-e", "confirm=lab", "-e", "moment=latest", fails=True)
    assert "specify a time" in output, output
    output = context.play("restore.yml", "-e", "confirm=lab", "-e", f"moment={moment}")
    assert "WARNING: Tokens and named credentials" in output, output
    context.wait_healthy()
    assert context.host(2).cli("--project", "shop", "get", "moment").strip() == "before"
    context.inventory(1, 2, 3)
    context.play("site.yml")
    assert "target =\n" in host.execute("cat", "/etc/invoke-kv/backup.conf")
