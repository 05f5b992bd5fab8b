"""What the Ansible role makes of an inventory. ansible/tests/run proves the playbooks on hosts."""

import json
import os
import shutil
import subprocess
import tempfile
import unittest

from harness.cluster import ROOT, Options

INVENTORY = """
invoke_kv:
  hosts:
    kv1: {{invoke_kv_node_id: 1, invoke_kv_address: 10.0.0.1}}
    kv2: {{invoke_kv_node_id: 2, invoke_kv_address: "fd00::2"}}
  vars:
    ansible_connection: local
    invoke_kv_cluster: prod
    invoke_kv_backup_target: /srv/backups
    {settings}
"""

PLAY = """
- hosts: kv1
  gather_facts: false
  tasks:
    - ansible.builtin.import_role: {name: invoke_kv, tasks_from: preflight.yml}
    - ansible.builtin.import_role: {name: invoke_kv, tasks_from: targets.yml}
    - ansible.builtin.copy:
        content: "{{ lookup('ansible.builtin.template', template) }}"
        dest: "{{ inventory_dir }}/{{ item.key }}.conf"
      loop: "{{ cases | default({}) | dict2items }}"
      vars:
        invoke_kv_backup_at: "{{ item.value }}"
        template: "{{ roles }}/invoke_kv/templates/backup.conf.j2"
    - ansible.builtin.copy:
        content: "{{ lookup('ansible.builtin.template', template) }}"
        dest: "{{ inventory_dir }}/invoke-kvd.conf"
      vars:
        template: "{{ roles }}/invoke_kv/templates/invoke-kvd.conf.j2"
    - ansible.builtin.copy:
        content: "{{ lookup('ansible.builtin.template', template) }}"
        dest: "{{ inventory_dir }}/{{ item.key }}.unit"
      loop: "{{ machines | default({}) | dict2items }}"
      vars:
        invoke_kv_memory_kib: {stdout: "{{ item.value.mib * 1024 }}"}
        template: "{{ roles }}/invoke_kv/templates/unit.conf.j2"
"""


@unittest.skipIf(Options.sanitizer(), "says nothing about the sanitizer builds")
@unittest.skipUnless(shutil.which("ansible-playbook"), "needs ansible-playbook")
class PlaybooksTest(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="ikv-playbooks-")
        self.addCleanup(shutil.rmtree, self.directory)

    def _play(self, *settings):
        files = {"hosts.yml": INVENTORY.format(settings="\n    ".join(settings)), "play.yml": PLAY}
        for name, text in files.items():
            with open(os.path.join(self.directory, name), "w", encoding="utf-8") as file:
                file.write(text)
        roles = os.path.join(ROOT, "ansible/roles")
        environment = {
            **os.environ,
            "ANSIBLE_ROLES_PATH": roles,
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_HOME": self.directory,
            "ANSIBLE_LOCAL_TEMP": self.directory,
            "ANSIBLE_REMOTE_TEMP": self.directory,
        }
        command = ["ansible-playbook", "-i", "hosts.yml", "-e", f"roles={roles}", "play.yml"]
        done = subprocess.run(
            command,
            cwd=self.directory,
            env=environment,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            check=False,
        )
        return done.returncode, done.stdout + done.stderr

    def _read(self, name):
        with open(os.path.join(self.directory, name), encoding="utf-8") as file:
            return file.read()

    def test_times_as_yaml_reads_them(self):
        """Without quotes 22:30 is 1350 and 22:30:00 is 81000."""
        cases = {
            "a": "22:30",
            "b": "22:30:00",
            "c": "3:00",
            "d": "'03:00'",
            "e": "00:15",
            "f": "9:05",
        }
        inline = ", ".join(f"{name}: {time}" for name, time in cases.items())
        status, output = self._play(f"cases: {{{inline}}}", "invoke_kv_backup_scratch: /srv/room")
        self.assertEqual(status, 0, output)
        found = [
            next(line for line in self._read(f"{name}.conf").splitlines() if line.startswith("at"))
            for name in cases
        ]
        self.assertEqual(
            found,
            [f"at = {time}" for time in ("22:30", "22:30", "03:00", "03:00", "00:15", "09:05")],
        )
        self.assertIn("\nscratch = /srv/room\n", self._read("a.conf"))
        self.assertNotRegex(self._read("invoke-kvd.conf"), "replicas|zone")  # old releases refuse
        status, output = self._play("invoke_kv_backup_at: 1800")
        self.assertNotEqual(status, 0)
        self.assertIn("invoke_kv_backup_at: 1800 is not a time of day", output)

    def test_placement(self):
        status, output = self._play("invoke_kv_replicas: 3", "invoke_kv_zone: 7")
        self.assertEqual(status, 0, output)
        self.assertIn("\nshards = 8\nreplicas = 3\nzone = 7\n", self._read("invoke-kvd.conf"))

    def test_only_default_settings_get_a_memory_limit(self):
        machines = "machines: {small: {mib: 980}, large: {mib: 3900}}"
        for settings, limit in (("{}", "MemoryHigh=704M\n"), ("{max_value: 64MiB}", "")):
            status, output = self._play(machines, f"invoke_kv_settings: {settings}")
            self.assertEqual(status, 0, output)
            self.assertEqual(self._read("small.unit").partition("[Service]\n")[2], limit)
            self.assertEqual(self._read("large.unit").partition("[Service]\n")[2], "")

    def test_targets_are_what_their_name_says(self):
        path = os.path.join(self.directory, "targets.json")
        status, output = self._play(f"invoke_kv_prometheus_targets_file: {path}")
        self.assertEqual(status, 0, output)
        expected = {"labels": {"cluster": "prod"}, "targets": ["10.0.0.1:7301", "[fd00::2]:7301"]}
        self.assertEqual(json.loads(self._read("targets.json")), [expected])
