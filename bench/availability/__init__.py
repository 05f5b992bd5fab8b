"""The parts of `bench/run availability`, which uses the hosts and defects of chaos/run."""

import os

from common import ROOT

import harness  # isort: skip (common.py makes it importable)

# As in chaos/run, the chaos modules take precedence over those of the integration tests.
harness.__path__.insert(0, os.path.join(ROOT, "chaos/harness"))
