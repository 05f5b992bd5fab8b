"""Reads the audit records in a node's log."""

import shlex

FIELDS = "time level event credential id role peer protocol outcome error action target detail"


def audit_records(log: str, **wanted: str) -> list[dict[str, str]]:
    """Returns the records with these field values. Fails if any record is malformed."""
    records = []
    for line in log.splitlines():
        if " event=audit " in line:
            pairs = [word.split("=", 1) for word in shlex.split(line)]
            assert [key for key, _ in pairs] == FIELDS.split(), line
            records.append(dict(pairs))
    return [record for record in records if wanted.items() <= record.items()]
