"""Rotates named credentials while the cluster changes, and checks which of them can log in."""

import random

from harness.audit import audit_records
from harness.fixtures.credentials import create, id_of, try_login
from harness.wait import wait_for
from lifecycle import PATIENCE_S

ROLES = ("admin", "platform", "backup", "monitor")


class Credentials:
    def __init__(self):
        self.valid = {}
        self.revoked = []
        self.is_final = False  # Both restores must find the same credentials.

    def rotate(self, cluster):
        for role in () if self.is_final else ROLES:
            node = random.choice(cluster.running())
            old = self.valid.get(role)
            self.valid[role] = create(node, f"{role}-user", role)
            if old:
                assert node.call("CREDENTIAL", "REVOKE", old[0], id_of(old)) == 1, "it was lost"
                records = audit_records(node.log(), action="credential.revoke", detail=id_of(old))
                assert len(records) == 1, records
                self.revoked.append(old)

    def check_logins(self, cluster):
        """Starts each node of a stopped cluster alone, so that it relies on its own replica."""
        assert self.revoked
        cluster.settings.update(login_failures=0, request_timeout_ms=200)
        cluster.require_authentication()
        for node in cluster.nodes:
            node.start()
            for login in self.valid.values():
                wait_for(lambda: try_login(node, login) == "OK", f"a login on {node}", PATIENCE_S)
            assert all(try_login(node, login) != "OK" for login in self.revoked), node
            node.stop(120)
