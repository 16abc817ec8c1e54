"""the functional tests of python-openstackclient"""

import installs
import unittests


def steps(cloud, choice):
    cloud.add_network("public", "172.24.4.0/24")
    programs = installs.clients()
    tests = choice.of("osc", lambda: unittests.found_in(cloud, programs, "openstackclient.tests.functional"))
    yield "osc", unittests.run(cloud, programs, tests, processes=3)  # they wait much
