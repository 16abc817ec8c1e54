"""the API tests of octavia-tempest-plugin 3.5.0, except those of amphorae"""

from collections.abc import Iterator

import installs
import unittests
from results import DATA, FAILED, SKIPPED, Outcomes
from two_hosts import TwoHosts

from suites import Choice, tempest


def steps(cloud: TwoHosts, choice: Choice) -> Iterator[tuple[str, Outcomes]]:
    programs = installs.octavia()
    (cloud.folder / "tempest.conf").write_text(tempest.settings(cloud) + (DATA / "octavia.conf").read_text())
    variables = {"TEMPEST_CONFIG_DIR": str(cloud.folder)}
    found = unittests.found_in(cloud, programs, "octavia_tempest_plugin.tests.api", **variables)
    tests = choice.among([test for test in found if ".test_amphora." not in test])
    outcomes = unittests.run(cloud, programs, tests, processes=2, **variables)
    for test, (outcome, why) in outcomes.items():
        if outcome == SKIPPED and "sctp" not in test.lower():  # The plugin skips a test when a feature is refused.
            outcomes[test] = FAILED, f"skipped: {why}"
    yield "octavia", outcomes
