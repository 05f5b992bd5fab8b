"""Every name in a release's tests/compat/COMMIT/interface.txt still exists. Additions are fine.

Each line of that file is a subject, a tab, and the subject's items, such as the fields of a log
event. tests/compat/README.md describes how to record it. The C API and the types of the Node.js
package are pinned by their own tests."""

import collections
import os
import re
from pathlib import Path

from harness.case import quick
from harness.cli import CliTest
from harness.cluster import ROOT, Options, run_server
from harness.fixtures.api import Api
from harness.fixtures.metrics import figures
from harness.wait import wait_for

STRING = r'"(?:[^"\\]|\\.)*"'
ARGUMENT = rf'((?:{STRING}|[^,;"])*)'
LOG_CALL = rf"\b(?:say_(?:error|warn|info|debug)\(|(?:say|SAY_IF)\([^,]*,){ARGUMENT},{ARGUMENT}"
INDIRECT_EVENTS = (
    r"events\[\] = (\{.*?\});",
    rf"finish\(changes, ({STRING})",
    rf"#define RESTORE_CLOCK_WARNING\s+({STRING})",
)
OPTION = r"(?m)^ +(?:(-\w), )?(--[a-z-]+)"
JSON_COMMANDS = (
    "project create shop,project list,project quota shop 1MiB,project info shop,"
    "project token add shop readonly,project token list shop,credential create ops monitor,"
    "credential list,credential revoke ops,set key 1,get key,has key,incr key,ttl key,usage,"
    "delete key,cluster status,cluster plan,cluster level"
).split(",")
# The values of these JSON fields are part of the interface.
ENUMERATIONS = ("state", "code")


def strings_in(source):
    return [literal[1:-1] for literal in re.findall(STRING, source)]


def json_items(value, path=""):
    if isinstance(value, dict):
        for name, member in value.items():
            yield f"{path}.{name}"
            yield from json_items(member, f"{path}.{name}")
            if name in ENUMERATIONS:
                yield f"{path}.{name}={member}"
    elif isinstance(value, list):
        for element in value:
            yield from json_items(element, f"{path}[]")


def schema_items(schema, document, path=""):
    """Yields the parameters, fields and enumerated values below a part of an OpenAPI document."""
    if isinstance(schema, list):
        for element in schema:
            yield from schema_items(element, document, path)
    elif isinstance(schema, dict):
        if "$ref" in schema:
            _, _, kind, name = schema["$ref"].split("/")
            schema = document["components"][kind][name]
        if "in" in schema:
            path = f"{schema['in']}:{schema['name']}"
            yield path
        yield from (f"{path}={value}" for value in schema.get("enum", ()))
        for name, member in schema.get("properties", {}).items():
            yield f"{path}.{name}"
            yield from schema_items(member, document, f"{path}.{name}")
        rest = [member for name, member in schema.items() if name != "properties"]
        yield from schema_items(rest, document, path)


def missing_from(interface, released):
    missing = []
    for subject, *items in (line.split("\t") for line in released.splitlines()):
        if subject in interface:
            missing += [f"{subject}: {item}" for item in items if item not in interface[subject]]
        else:
            missing.append(subject)
    return missing


class InterfaceTest(CliTest):
    def add(self, subject, items=()):
        self.interface[subject].update(filter(None, items))

    def add_each(self, kind, names):
        for name in names:
            self.add(f"{kind} {name}")

    def read_sources(self, root):
        """No test run can provoke every event and error, so these come from the source code."""
        paths = [path for top in ("node", "raft") for path in root.glob(f"{top}/**/*.[ch]")]
        source = "".join(path.read_text(encoding="utf-8") for path in paths)
        source = re.sub(r'(?<!\\)"\s*\n\s*"', "", source.replace("\\\n", "\n"))
        for events, fields in re.findall(LOG_CALL, source):
            for event in strings_in(events):
                self.add(f"event {event}", re.findall(r"(\w+)=", fields))
        for pattern in INDIRECT_EVENTS:
            self.add_each("event", strings_in(",".join(re.findall(pattern, source, re.S))))
        for kind, path, pattern in (
            ("error", "base/error.h", r'X\(ERROR_\w+, \d+, "(\w+)"'),
            ("reason", "protocol/health/reasons.def", r'(?m)^REASON\(\w+, "(\w+)"'),
            ("alert", "monitoring/alerts.yml", r"- alert: (\w+)"),
            ("variable", "ansible/roles/invoke_kv/meta/argument_specs.yml", r"(invoke_kv_\w+):\n"),
        ):
            self.add_each(kind, re.findall(pattern, (root / path).read_text(encoding="utf-8")))

    def read_help(self):
        for command in ("", *re.findall(r"(?m)^  (\w+(?: \w+)*)  ", self.run_cli("--help").text)):
            options = re.findall(OPTION, self.run_cli(*command.split(), "--help").text)
            self.add(f"usage invoke-kv {command}".strip(), sum(options, ()))
        self.add("usage invoke-kvd", re.findall(r"(?m)^  ([a-z-]+)", run_server("--help")[1]))
        self.add_each("setting", re.findall(r"(?m)^([a-z_]+) ", run_server("--help-config")[1]))

    def read_node(self, node):
        self.add_each("command", (name.decode() for name in node.call("COMMAND", "LIST")))
        self.add_each("info", node.info())
        page = wait_for(lambda: figures(node), "the metrics")
        for name, kind in page.types.items():
            self.add(f"metric {name}", [kind])
        document = Api(node).get("openapi.json")
        for path, methods in document["paths"].items():
            for method, operation in methods.items():
                self.add(f"route {method} {path}", schema_items(operation, document))

    def read_json(self, *words, label=None):
        result = self.json(*words)
        self.add(f"json {label or ' '.join(words)}", json_items(result))
        return result

    def read_results(self, cluster):
        self.use(cluster)
        self.run_cli("cluster", "status", "--wait-healthy")
        wait_for(lambda: self.json("cluster", "plan")["replicas"] == 3, "the placement")
        for command in JSON_COMMANDS:
            self.read_json(*command.split())
        self.read_json("backup", self.path("backup"), label="backup")
        self.read_node(cluster[1])
        added = self.read_json("cluster", "add", "2")
        cluster[3].stop()
        replaced = self.read_json("cluster", "replace", "3")
        return added.get("code"), replaced.get("code")

    def test_the_released_interface_is_intact(self):
        record = os.environ.get("RECORD_INTERFACE")
        self.interface = collections.defaultdict(set)
        self.read_sources(Path(Options.binary).parents[2] if record else Path(ROOT))
        self.read_help()
        codes = self.read_results(self.start_cluster(shards=1, replicas=3))
        if record:
            lines = ["\t".join([name, *sorted(items)]) for name, items in self.interface.items()]
            Path(record).write_text("\n".join(sorted(lines)) + "\n", encoding="utf-8")
            self.skipTest(f"recorded {record}")
        self.assertEqual(codes, ("added_member", "replaced"))
        releases = list(Path(ROOT).glob("tests/compat/*/interface.txt"))
        self.assertTrue(releases)
        for path in releases:
            missing = missing_from(self.interface, path.read_text(encoding="utf-8"))
            self.assertFalse(missing, f"these names of {path.parent.name} were removed or changed")

    @quick
    def test_only_removals_are_reported(self):
        interface = {"event kept": {"old", "new"}, "event added": set()}
        missing = missing_from(interface, "event kept\told\tlost\nevent renamed\told\n")
        self.assertEqual(missing, ["event kept: lost", "event renamed"])
