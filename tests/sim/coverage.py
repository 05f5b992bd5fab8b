#!/usr/bin/env python3
"""Lists the code that deletes, truncates, overwrites or recovers and that no fault test reaches.

    coverage.py            builds build-coverage/ with gcc, runs the fault tests, and reports
    coverage.py --report   reports on everything that has run from that build since then

A line counts if its file implements recovery, or if the name of the function that it belongs to or
calls suggests such an operation. A real process that is killed or aborts saves no counters, so only
the run that recovers from such a fault is counted.
"""

from __future__ import annotations

import re
import sys
from collections import Counter, defaultdict

from gcov_build import BUILD, ROOT, build, read_counters, run

SWARM = ["--swarm", "--seeds", "6", "--seconds", "3", "--minutes", "60", "--no-shrink"]
# The unit tests that inject faults or work on damaged or shared files.
UNIT_TESTS = """
    bit_flips checksum disk expiry file_layer identity log machine_file machine_model
    machine_replace machine_split removal rows_file rows_room snapshot_file snapshot_stream
""".split()
# Integration tests that kill processes, corrupt files, fail syncs, fill disks or skew clocks.
INTEGRATION_TESTS = """
    a_damaged_file_is_archived_again a_dead_archiver_fills_no_disk
    former_replicas_keep_their_logs_across_a_crash damaged_backups_are_refused
    a_crash_between_two_shards_of_the_first_start forced_recovery_of_a_lagging_node
    verify_export_and_recover failed_sync_stops_the_node recover_in_the_middle_of_a_split
    test_tool_faults. a_restore_record_that_is_missing RestoreVersionsTest.test_wrong_clocks
    in_a_place_and_one_project
""".split()

SOURCES = re.compile(r"(os|raft|node/(backup|cluster|disk|feed|local|lsm|machine|offline|replica|"
                     r"router|server|worker))/.*\.c")
RECOVERY_FILES = re.compile(r"recover|rescue|remov|vacate|rewrite|rebase|survivor|join/restore")
VERBS = ("remove|delete|unlink|detach|discard|drop|purge|abandon|vacate|truncate|cut|punch|rename|"
         "replace|overwrite|recycle|reuse|install|roll_back|recover|repair|restore|log_reset")
DESTRUCTIVE = re.compile(rf"\b(?!list_|shard_set_|sqlite3_)(\w+_)?({VERBS})(_\w+)?\(")


def run_tests() -> None:
    build("sim", "invoke-kvd", "invoke-kv", *(f"test_{name}" for name in UNIT_TESTS))
    for name in UNIT_TESTS:
        run(BUILD / f"tests/unit/test_{name}")
    run(BUILD / "tests/sim/sim", "--scenarios")
    run(BUILD / "tests/sim/sim", *SWARM)
    run("tests/integration/run.py", "--binary", BUILD / "node/invoke-kvd", *INTEGRATION_TESTS)


def count_lines() -> Counter[tuple[str, str, int]]:
    """Returns how often each relevant line ran, by file, function and line number."""
    counts: Counter[tuple[str, str, int]] = Counter()
    for path, file in read_counters():
        if not SOURCES.fullmatch(path):
            continue
        text = (ROOT / path).read_text(encoding="utf-8").split("\n")
        for line in file["lines"]:
            function, number = line.get("function_name", ""), line["line_number"]
            if RECOVERY_FILES.search(path) or DESTRUCTIVE.search(f"{function}( {text[number - 1]}"):
                counts[path, function, number] += line["count"]
    return counts


def report() -> None:
    counts = count_lines()
    missed: dict[str, list[int]] = defaultdict(list)
    for (path, function, number), count in sorted(counts.items()):
        if count == 0:
            missed[f"{path}: {function}:"].append(number)
    for place, numbers in missed.items():
        print(place, *numbers)
    reached = sum(count > 0 for count in counts.values())
    print(f"The fault tests reach {reached} of {len(counts)} lines ({reached / len(counts):.1%}).")


def main(arguments: list[str]) -> int:
    if arguments not in ([], ["--report"]):
        print(__doc__)
        return 64
    if not arguments:
        run_tests()
    report()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
