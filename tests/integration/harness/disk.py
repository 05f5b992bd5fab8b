"""Damage to files, small disks, and disks that fail: the storage faults of the tests."""

import errno
import os
import subprocess
import tempfile

from harness.cluster import ROOT
from harness.segments import records


def newest_records(node):
    """(path, records) of the newest segment of a stopped node that has any."""
    for path in reversed(node.segments()):
        found = records(path)
        if found:
            return path, found
    raise AssertionError(f"{node} has no records in its log")


def overwrite(path, offset, data):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


class SmallDisk:
    """A tmpfs at `path`. Needs root; why() tells when that cannot be had."""

    def __init__(self, path, size_mib):
        self.path = path
        self.ballast_path = os.path.join(path, "ballast")
        os.makedirs(path, exist_ok=True)
        subprocess.run(
            ["mount", "-t", "tmpfs", "-o", f"size={size_mib}m,mode=0700", "tmpfs", path],
            check=True,
            capture_output=True,
        )

    @staticmethod
    def why_not():
        """Why small disks cannot be made here, or None."""
        if os.geteuid() != 0:
            return "needs root to mount a small tmpfs"
        folder = tempfile.mkdtemp(prefix="ikv-mount-")
        try:
            SmallDisk(folder, 1).remove()
            return None
        except subprocess.CalledProcessError as error:
            return f"cannot mount a tmpfs here: {error.stderr.decode().strip()}"
        finally:
            os.rmdir(folder)

    def free_bytes(self):
        status = os.statvfs(self.path)
        return status.f_bavail * status.f_frsize

    def fill(self, leave_bytes=0):
        """Takes the free space but `leave_bytes`; release() gives it back. A node may be faster, and
        take some of it in between."""
        with open(self.ballast_path, "ab") as file:
            while (size := self.free_bytes() - leave_bytes) > 0:
                try:
                    os.posix_fallocate(file.fileno(), file.tell(), size)
                    return
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def release(self):
        os.unlink(self.ballast_path)

    def remove(self):
        subprocess.run(["umount", "-l", self.path], check=True, capture_output=True)


class DiskFaults:
    """A preloaded library that fails disk calls, or kills the process at one of them."""

    SOURCE = os.path.join(ROOT, "tests/integration/harness/disk_faults.c")

    def __init__(self, directory):
        self.library = os.path.join(directory, "disk_faults.so")
        self.trigger = os.path.join(directory, "syncs-fail")
        self.hang_trigger = os.path.join(directory, "syncs-hang")
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-O1", "-Wall", "-o", self.library, self.SOURCE, "-ldl"],
            check=True,
        )

    def environment(self):
        """In a process with this environment, syncs fail between fail() and heal(), and block between
        hang() and resume()."""
        return {
            "LD_PRELOAD": self.library,
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
            "FAILING_SYNC_TRIGGER": self.trigger,
            "HANGING_SYNC_TRIGGER": self.hang_trigger,
        }

    def at_call(self, kind, number, path_part):
        """Returns the environment for one fault. disk_faults.c describes the arguments."""
        return {**self.environment(), "DISK_FAULT": f"{kind} {number} {path_part}"}

    def fail(self):
        with open(self.trigger, "w", encoding="ascii"):
            pass

    def heal(self):
        os.unlink(self.trigger)

    def hang(self) -> None:
        with open(self.hang_trigger, "w", encoding="ascii"):
            pass

    def resume(self) -> None:
        os.unlink(self.hang_trigger)
