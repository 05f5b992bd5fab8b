"""Pages and their headings are where links and sources look for them."""

import os
import re
import unittest

from harness.case import quick
from harness.cluster import ROOT
from harness.fixtures.sources import files, read


def anchors(page):
    """Heading anchors as GitHub generates them, and explicit ones that keep old links working."""
    text = re.sub(r"^```.*?^```", "", read(page), flags=re.MULTILINE | re.DOTALL)
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    generated = {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in headings}
    return generated | set(re.findall(r'<a id="([\w-]+)">', text))


def leads_nowhere(page, link):
    path, _, anchor = link.partition("#")
    target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
    if not os.path.exists(os.path.join(ROOT, target)):
        return True
    return anchor != "" and target.endswith(".md") and anchor not in anchors(target)


class DocsTest(unittest.TestCase):
    @quick
    def test_links_lead_somewhere(self):
        for page in files("*.md"):
            links = re.findall(r"\]\(([^)\s]+)\)", read(page))
            lost = [link for link in links if "://" not in link and leads_nowhere(page, link)]
            self.assertEqual(lost, [], page)

    @quick
    def test_sources_name_pages_that_are_there(self):
        for name in files("*.c", "*.h", "*.py", "*.js", "*.yml", "scripts/*", "packaging/*"):
            for link in re.findall(r"\bdocs/[\w-]+\.md\b(?:#[\w-]+)?", read(name)):
                self.assertFalse(leads_nowhere("README.md", link), f"{name}: {link}")

    @quick
    def test_the_index_lists_every_page(self):
        self.assertIn("(docs/README.md)", read("README.md"))
        redirects = {"docs/consistency.md", "docs/fairness.md", "docs/tls.md"}
        for page in set(files("docs/*.md")) - redirects - {"docs/README.md"}:
            self.assertIn(f"({os.path.basename(page)})", read("docs/README.md"))

    @quick
    def test_each_alert_links_to_a_section_of_the_runbook(self):
        for rule in read("monitoring/alerts.yml").split("- alert: ")[1:]:
            link = re.search(r"runbook_url: file:///usr/share/doc/invoke-kv/(\S+#\S+)", rule)
            self.assertTrue(link and not leads_nowhere("docs/README.md", link[1]), rule)

    @quick
    def test_missing_pages_and_anchors_are_detected(self):
        self.assertTrue(leads_nowhere("docs/README.md", "missing.md"))
        self.assertTrue(leads_nowhere("docs/README.md", "runbook.md#missing"))

    @quick
    def test_pages_that_released_programs_name_point_on(self):
        self.assertIn("(guarantees.md#reads)", read("docs/consistency.md"))
        self.assertIn("(security.md#tls)", read("docs/tls.md"))
        self.assertIn("(runbook.md)", read("docs/operations.md"))
        self.assertIn("replicas differ", read("docs/runbook.md"))
