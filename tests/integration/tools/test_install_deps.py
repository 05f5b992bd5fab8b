"""scripts/install-deps reads the package database as apt does."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from harness.case import quick
from harness.cluster import ROOT


def entry(name, status="install ok installed", provides=""):
    fields = f"Package: {name}\nStatus: {status}\nVersion: 0.22.1-1\nArchitecture: all\n"
    fields += f"Provides: {provides}\n" if provides else ""
    return fields + "Maintainer: nobody\nDescription: none\n\n"


@unittest.skipUnless(shutil.which("dpkg-query") and shutil.which("apt-get"), "needs dpkg and apt")
class InstallDepsTest(unittest.TestCase):
    def missing(self, *entries):
        """Returns the packages that an ordinary user with this database is told to install."""
        with tempfile.TemporaryDirectory(prefix="ikv-test-") as directory:
            os.chmod(directory, 0o755)
            for name in ("install-deps", "lib/common.sh"):
                Path(directory, "scripts/lib").mkdir(parents=True, exist_ok=True)
                shutil.copy(Path(ROOT, "scripts", name), Path(directory, "scripts", name))
            Path(directory, "status").write_text(entry("libraft-dev") + "".join(entries))
            done = subprocess.run(
                [Path(directory, "scripts/install-deps")],
                env={**os.environ, "DPKG_ADMINDIR": directory},
                user="nobody" if os.geteuid() == 0 else None,
                capture_output=True,
                text=True,
                check=False,
            )
        names = set(" ".join(re.findall("--no-install-recommends (.*)", done.stderr)).split())
        self.assertEqual(done.returncode, int(bool(names)), done.stderr)
        return names - {"nodejs", "npm"}

    @quick
    def test_an_installed_provider_satisfies_a_virtual_package(self):
        others = [entry(name) for name in self.missing() - {"libcurl4"}]
        self.assertEqual(self.missing(*others), {"libcurl4"})
        provides = "other, libcurl4 (= 8.14.1-2)"
        self.assertEqual(self.missing(*others, entry("libcurl4t64", provides=provides)), set())
        removed = entry("libcurl4t64", "deinstall ok config-files", provides)
        self.assertEqual(self.missing(*others, removed), {"libcurl4"})
