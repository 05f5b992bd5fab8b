"""What chaos/run is made of: hosts, disks, faults, watching, verdicts, report."""

import os

# Of the integration tests: names.py, resp.py, segments.py, server.py and walls.py.
__path__.append(os.path.join(__path__[0], "..", "..", "tests", "integration", "harness"))
