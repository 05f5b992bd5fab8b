"""The CPU time per charged unit of work, for the costly forms of every command.

The forms are in tests/charges/forms.txt. Each runs on a shard that has just been opened, so that
its rows come from files. The time is that of the state machine, without the gateway or the flush.

The goal: every command has a form, and every form is within five times the nominal 50 ns per unit,
in both directions.
"""

import argparse
import os
import subprocess

from common import ROOT, build


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=3, help="of each form; the median counts")
    parser.add_argument("--only", default="", help="run only the forms that contain this text")


def measure(directory: str, options: argparse.Namespace) -> bool:
    build("bench-charges")
    program = os.path.join(ROOT, "build/tests/charges/bench-charges")
    forms = os.path.join(ROOT, "tests/charges/forms.txt")
    command = [program, forms, directory, str(options.rounds), options.only]
    return subprocess.run(command, check=False).returncode == 0
