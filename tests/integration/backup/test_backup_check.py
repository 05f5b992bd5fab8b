"""Settings of backups tried before anybody relies on them: `invoke-kv backup --check`."""

import os

from harness.case import quick
from harness.cli import LOCAL, UNREACHABLE, USAGE
from harness.fixtures.backup_targets import Places
from harness.s3 import S3Store


class CheckTest(Places):
    def check(self, expect=0, **settings):
        settings = {"client": self.client, "scratch": self.folder, **settings}
        lines = "".join(f"{name} = {value}\n" for name, value in settings.items())
        result = self.run_cli("backup", "--check", self.path("b.conf", lines), expect=expect)
        return result.text if expect == 0 else result.err

    def setUp(self):
        super().setUp()
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        self.server = f"127.0.0.1:{cluster[1].port}"
        self.client = self.path("client.conf", f"server = {self.server}\n")
        self.environment.pop("INVOKE_KV_SERVER", None)

    @quick
    def test_a_directory(self):
        place = os.path.join(self.folder, "all")
        self.assertIn("is its disk mounted?", self.check(LOCAL, target=place))
        os.mkdir(place)
        self.assertRegex(self.check(target=place, at="1380"), r"^OK: .* from 23:00\n$")
        self.assertIn("may mean 13:50, or 22:30", self.check(USAGE, target=place, at="1350"))
        self.assertEqual(os.listdir(place), [])
        self.assertIn("such as 03:00", self.check(USAGE, target=place, at="half past ten"))
        self.assertIn("cannot create a directory", self.check(LOCAL, target=place, scratch="/no"))
        self.assertIn("does not set a backup target", self.check())
        nobody = self.path("nobody.conf", "server = 127.0.0.1:1\n")
        self.check(UNREACHABLE, target=place, client=nobody)

    def test_an_s3_store(self):
        store = S3Store(self)
        self.assertIn("OK: ", self.check(target=store.url("of%20all")))
        self.assertEqual(self.listed(store.url("of%20all")), [])
        self.run_cli("backup", store.url("of%20all"), "--server", self.server)
        key = self.path("key", "0123456789abcdef" * 4)
        err = self.check(LOCAL, target=store.url("of%20all"), key_file=key)
        self.assertIn("choose a new backup target", err)
        self.environment.update(store.keys("mistyped"))
        err = self.check(LOCAL, target=store.url())
        self.assertIn("SignatureDoesNotMatch", err)
        self.assertIn("check the access keys", err)
