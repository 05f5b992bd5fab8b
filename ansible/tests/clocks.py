"""Moves the wall clocks of the lab's hosts and of its controller together, with libfaketime.

Containers share the kernel's clock, so each program that reads dates gets the library: the units
through a drop-in, and the commands through wrappers on the PATH. systemd, sshd and Python keep the
real time, because libfaketime breaks their absolute timeouts.
"""

import glob
import os
import shutil
import time
from contextlib import ExitStack
from pathlib import Path
from unittest import mock

from lab import Host, Lab

DAY_S = 86400
UNITS = ("invoke-kv", "invoke-kv-archive", "invoke-kv-backup")
HOST_LIBRARY, HOST_OFFSET = "/usr/local/lib/libfaketime.so", "/etc/faketimerc"
CACHE_S = 1


def settings(library: str, offset_file: str) -> str:
    """The times of files move too, or a backup would take new temporary files for abandoned."""
    return (
        f"LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE={offset_file}"
        f" FAKETIME_CACHE_DURATION={CACHE_S} FAKETIME_DONT_FAKE_MONOTONIC=1"
    )


def wrap(directory: Path, environment: str, *names: str) -> None:
    directory.mkdir(exist_ok=True)
    for name in names:
        (directory / name).write_text(f'#!/bin/sh\n{environment} exec /usr/bin/{name} "$@"\n')
        (directory / name).chmod(0o755)


class Clocks:
    """Create it after the hosts have booted, and before the package is installed."""

    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        assert libraries, "libfaketime is missing: run scripts/install-deps"
        self.day = 0
        self.files = [Path(lab.directory, "faketimerc")]
        wrappers = Path(lab.directory, "faketime-bin")
        wrap(wrappers, settings(libraries[0], str(self.files[0])), "openssl", "date")
        stack.enter_context(mock.patch.dict(os.environ, PATH=f"{wrappers}:{os.environ['PATH']}"))
        for host in lab.hosts.values():
            self._prepare(host, libraries[0])
        self.set(0)

    def _prepare(self, host: Host, library: str) -> None:
        environment = settings(HOST_LIBRARY, HOST_OFFSET)
        shutil.copy(library, host.root + HOST_LIBRARY)
        wrap(Path(host.root, "usr/local/bin"), environment, "openssl", "invoke-kv", "invoke-kvd")
        for unit in UNITS:
            drop_in = Path(host.root, f"etc/systemd/system/{unit}.service.d/clock.conf")
            drop_in.parent.mkdir()
            drop_in.write_text(f"[Service]\nEnvironment={environment}\n")
        self.files.append(Path(host.root + HOST_OFFSET))

    def set(self, day: int) -> None:
        """Sets all clocks `day` days ahead of the real time."""
        self.day = day
        for path in self.files:
            path.with_suffix(".new").write_text(f"+{day}d\n")
            path.with_suffix(".new").rename(path)
        time.sleep(CACHE_S + 1)

    def now_s(self) -> float:
        return time.time() + self.day * DAY_S
