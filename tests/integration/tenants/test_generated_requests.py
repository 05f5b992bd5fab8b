"""No request from a project may kill a node, halt a shard or lose a popped element.

docs/testing.md describes the generator and its environment variables."""

import itertools
import os
import socket

from generator.arguments import Example
from generator.campaign import Campaign
from generator.datasets import Dataset, make_datasets
from generator.request import OPERATIONS, Request
from generator.strategies import Strategies
from generator.target import Setup, Target
from harness.case import ClusterTest, big, long
from harness.cluster import SEED

SECONDS = 60 * float(os.environ.get("REQUESTS_MINUTES", 10))
STRATEGIES = os.environ.get("REQUESTS_STRATEGIES", "").split() or Strategies.NAMES
MAX_CPU_S = 20


class GeneratedRequestsTest(ClusterTest):
    def explore(self, setup, scale, generate):
        target = Target(setup, make_datasets(setup.max_value, scale))
        self.addCleanup(target.close)
        target.start()
        campaign = Campaign(target, SEED, self.report)
        if "REQUEST" in os.environ:
            for line in os.environ["REQUEST"].splitlines():
                campaign.run(Request.parse(line))
        else:
            self.check_survey(campaign.take_survey())
            generate(campaign)
        campaign.summarize()
        if campaign.faults:
            self.fail(
                f"{len(campaign.faults)} faults; the first was {campaign.faults[0]} "
                f"tests/integration/run.py --big {self.id()}"
            )
        target.wait_for_replicas()

    def check_survey(self, survey):
        """A generator whose commands are all rejected would find nothing."""
        accepted = {example.form.name for example in survey.examples}
        self.assertLess(len(survey.rejected), len(accepted) / 5, "extend WORDS in arguments.py")
        for kind in ("amplifiers", "releasers", "pops", "immediate"):
            self.assertTrue(getattr(survey, kind), f"the survey found no {kind}")

    @long
    def test_seeded_sample(self):
        def generate(campaign):
            campaign.run_steps(
                full_transactions=1, churn=1, edges=4, odd_arguments=100, extremes=16, repeats=4,
                pops=4,
            )

        self.explore(Setup(n_nodes=4), 0.01, generate)

    def test_every_command_in_every_mode(self):
        """Random choices would need minutes to reach one combination."""
        target = Target(Setup(n_nodes=1), {})
        self.addCleanup(target.close)
        target.start()
        node = target.cluster[1]
        token = node.call("PROJECT", "CREATE", "shop", "TOKEN", "READWRITE").decode()
        examples = {form.name: str(Example.of(form)) for form in target.forms}
        with node.client(credentials=("shop", token)) as client:
            for command, mode in itertools.product(examples.values(), ("once", *OPERATIONS)):
                if mode == "once" and command.split()[0] in target.blocking:
                    continue
                request = Request("", (command,), mode=mode)
                port = node.http_port if request.is_http else node.port
                session = client.call("ONCE", "OPEN") if "once" in mode else None
                with socket.create_connection(("127.0.0.1", port), 60) as connection:
                    connection.sendall(request.encode("shop", token, session))
                    with connection.makefile("rb") as replies:
                        self.assertTrue(replies.read(), request)
                self.assertEqual(client.call("PING"), "PONG", request)

    def test_large_pops_through_a_node_without_a_replica(self):
        """The second reply does not fit into the leader's send queue behind the first."""
        target = Target(Setup(n_nodes=4), {"list": Dataset("list", 36, 1 << 20)})
        self.addCleanup(target.close)
        target.start()
        pops = ("LPOP k 2", "LPOP k 34")
        outcome = target.run(Request("list", pops, via="none", warm_up=2000, only_pops=True))
        self.assertEqual(outcome.delivered, 36)

    @big
    def test_soak_in_little_memory(self):
        setup = Setup(max_cpu_s=MAX_CPU_S)
        self.explore(setup, 1, lambda campaign: campaign.run_for(SECONDS, STRATEGIES))

    @big
    def test_soak_with_largest_values_and_placement(self):
        setup = Setup(
            n_nodes=4, max_value=64 << 20, max_memory=2 << 30, limit=3 << 30, max_cpu_s=MAX_CPU_S
        )
        self.explore(setup, 1, lambda campaign: campaign.run_for(SECONDS / 4, STRATEGIES))
