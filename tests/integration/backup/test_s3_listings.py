"""S3 listings are complete in any key order, and a listing that never ends is refused."""

import hashlib
import re

from harness.case import quick
from harness.cli import LOCAL
from harness.fixtures.backup_targets import NAMES, OddPlaces

KEYS = [f"{name}/begun" for name in NAMES]


def element(name, *content):
    return f"<{name}>{''.join(map(str, content))}</{name}>"


def objects_page(keys, token):
    """The last page has the token None."""
    return element(
        "ListBucketResult",
        element("IsTruncated", token is not None),
        element("NextContinuationToken", token) if token else "",
        *(element("Contents", element("Key", key), element("Size", 1)) for key in keys),
    )


def marked_listing(id_name, entries, following):
    """Lists one version or upload per page. `following` maps a page number to the next one."""

    def page(query):
        number = int(query.get(f"{id_name.lower()}-id-marker", 0))
        after = following(number)
        return element(
            "Result",
            element("IsTruncated", after is not None),
            element("NextKeyMarker", f"key-{9999 - (after or 0)}"),
            element(f"Next{id_name}IdMarker", after),
            *entries[number:][:1],
        )

    return page


def version(kind, key, name, is_latest):
    fields = element("Key", key), element("VersionId", name), element("IsLatest", is_latest)
    return element(kind, *fields)


def upload(key, year):
    begun = element("Initiated", f"{year}-01-01T00:00:00.000Z")
    return element("Upload", element("Key", key), element("UploadId", key), begun)


VERSIONS = [
    version("DeleteMarker", "z", "marker", True),
    version("Version", "a", "current", True),
    version("Version", "z", "deleted", False),
    version("Version", "a", "replaced", False),
]
UPLOADS = [upload("z", 2999), upload("b", 2001), upload("y", 2999), upload("a", 2001)]


def four_pages(number):
    return number + 1 if number < 3 else None


ENDLESS = (lambda number: number % 3 + 1, lambda number: number + 1)


class ObjectListingTest(OddPlaces):
    def serve(self, page):
        self.store.listings["list-type"] = lambda query: objects_page(
            *page(int(query.get("continuation-token", 0)))
        )

    def assert_refused(self):
        result = self.run_cli("backup", "--list", self.store.url(), expect=LOCAL)
        self.assertIn("list of files does not end", result.err)

    @quick
    def test_unordered_empty_and_overlapping_pages(self):
        pages = [KEYS[:3:-1], [], KEYS[:2], KEYS[1:5]]
        self.serve(lambda number: (pages[number], four_pages(number)))
        found = [(backup["backup"], backup["bytes"]) for backup in self.listed(self.store.url())]
        self.assertEqual(found, [(name, 1) for name in NAMES])

    def test_endless_listings_are_refused(self):
        for following in ENDLESS:
            for pages in ([[]] * 3, [KEYS[4:], KEYS[:2], KEYS[2:4]]):
                self.serve(lambda number: (pages[number % 3], following(number)))
                self.assert_refused()

    @quick
    def test_an_unordered_listing_is_not_resumed_by_key(self):
        self.store.listings["list-type"] = lambda query: (
            objects_page(KEYS[5:], None)
            if "start-after" in query
            else objects_page([KEYS[6], KEYS[4]], "")
        )
        self.assert_refused()


class CleanupListingTest(OddPlaces):
    def setUp(self):
        super().setUp()
        self.fill(self.start_cluster(1, shards=2))
        self.conf = self.configure(target=self.store.url())

    def test_backups_work_with_unordered_keys(self):
        def page(query):
            keys = [key for key in self.store.files if key.startswith(query["prefix"])]
            keys.sort(key=lambda key: hashlib.sha256(key.encode()).digest())
            number = int(query.get("continuation-token", 0))
            rest = keys[number:]
            return objects_page(rest[:1], number + 1 if rest[1:] else None)

        self.store.listings["list-type"] = page
        self.timer(self.conf)
        self.assertEqual([backup["state"] for backup in self.listed(self.conf)], ["proved"])
        self.assertEqual(self.json("backup", "--verify", self.conf)["keys"], 50)

    def test_delete_markers_are_removed_after_all_versions(self):
        for following in ENDLESS:
            self.store.listings["versions"] = marked_listing("Version", VERSIONS, following)
            result = self.run_cli("backup", "--check", self.conf, expect=LOCAL)
            self.assertIn("list of versions does not end", result.err)
        self.store.listings["versions"] = marked_listing("Version", VERSIONS, four_pages)
        self.run_cli("backup", "--check", self.conf)
        self.assertEqual(self.store.deleted_versions, ["deleted", "replaced", "marker"])

    def test_abandoned_uploads_are_found_on_every_page(self):
        self.store.listings["uploads"] = marked_listing("Upload", UPLOADS, four_pages)
        self.timer(self.conf)
        aborted = re.findall(r"DELETE \S*uploadId=(\w+)", "\n".join(self.store.asked))
        self.assertEqual(set(aborted), {"a", "b"})
        for following in ENDLESS:
            self.store.listings["uploads"] = marked_listing("Upload", UPLOADS, following)
            self.assertIn("list of uploads does not end", self.timer(self.conf).err)
