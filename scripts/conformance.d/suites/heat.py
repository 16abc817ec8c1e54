"""the API tests of heat-tempest-plugin 3.0.0, and the stack commands of the stock client"""

from collections.abc import Iterator

import installs
import unittests
from results import Outcomes
from two_hosts import TwoHosts

from suites import Choice, tempest

SETTINGS = """
[heat_plugin]
auth_url = {auth_url}
username = demo
password = {password}
project_name = demo
user_domain_id = default
project_domain_id = default
region = nova0
"""


def steps(cloud: TwoHosts, choice: Choice) -> Iterator[tuple[str, Outcomes]]:
    programs, password = installs.heat(), (cloud.first.state / "secrets/demo.password").read_text().strip()
    cloud.first.run("addon", "enable", "heat")
    settings = SETTINGS.format(auth_url=cloud.auth["auth_url"], password=password)
    (cloud.folder / "tempest.conf").write_text(tempest.settings(cloud) + settings)
    yield "heat-client", unittests.journey(cloud, programs, "with_heat")
    # The tests depend on each other, so all of them run, and the choice only filters the report.
    module = "heat_tempest_plugin.tests.api.test_heat_api"
    found = unittests.run_suite(cloud, programs, module, TEMPEST_CONFIG_DIR=str(cloud.folder))
    yield "heat", {test: found[test] for test in choice.among(list(found))}
