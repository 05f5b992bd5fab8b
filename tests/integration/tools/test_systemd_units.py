"""The sandboxes of the shipped systemd units do not hide the files that their programs read."""

import re
import unittest
from pathlib import Path

from harness.case import quick
from harness.cluster import ROOT

SHARED = ("base", "os", "formats", "backup", "raft", "node")
# The backup and archive jobs also run the server's offline tools.
SOURCES = {
    "invoke-kv.service": SHARED,
    "invoke-kv-archive.service": (*SHARED, "client/cli", "client/src"),
    "invoke-kv-backup.service": (*SHARED, "client/cli", "client/src"),
}


def kernel_files(folders):
    """Returns the paths below /proc and /sys that the C files in these folders name."""
    paths = set()
    for source in (path for folder in folders for path in Path(ROOT, folder).rglob("*.c")):
        text = source.read_text("utf-8")
        paths.update(re.findall(r'"(?:%s)?(/(?:proc|sys)/[\w/.]+)"', text))
        paths.update(f"/proc/{name}" for name in re.findall(r'read_proc_line\(\w+, "(.+?)"', text))
    return paths


def hides(setting, value, path):
    """Follows systemd.exec(5). The other Protect settings leave files readable."""
    if setting == "ProcSubset" and value == "pid":
        return path.startswith("/proc/") and not path.startswith("/proc/self/")
    if setting == "ProtectProc" and value != "default":
        return re.match(r"/proc/\d", path) is not None
    if setting == "ProtectControlGroups" and value in ("private", "strict"):
        return path.startswith("/sys/fs/cgroup")  # The limits of parent groups are hidden.
    if setting in ("InaccessiblePaths", "TemporaryFileSystem"):
        folders = (word.lstrip("-+").partition(":")[0] for word in value.split())
        return any(Path(path).is_relative_to(folder) for folder in folders)
    return False


class SandboxTest(unittest.TestCase):
    @quick
    def test_kernel_files_stay_readable(self):
        units = list(Path(ROOT, "packaging/systemd").glob("*.service"))
        self.assertCountEqual([unit.name for unit in units], SOURCES)
        for unit in units:
            paths = kernel_files(SOURCES[unit.name])
            self.assertLessEqual({"/proc/vmstat", "/proc/self/statm", "/sys/fs/cgroup"}, paths)
            for setting, value in re.findall(r"^(\w+)=(.*)", unit.read_text("utf-8"), re.M):
                hidden = sorted(path for path in paths if hides(setting, value, path))
                self.assertEqual(hidden, [], f"{unit.name}: {setting}={value}")
