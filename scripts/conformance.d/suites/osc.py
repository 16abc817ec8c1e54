"""the functional tests of python-openstackclient"""

import installs
import unittests


def steps(cloud, choice):
    programs = installs.clients()
    tests = choice.of("osc", lambda: unittests.found_in(cloud, programs, "openstackclient.tests.functional"))
    yield "osc", unittests.run(cloud, programs, tests, processes=3)  # they wait much


def options(choice):
    return {"NOVA0_FAKE__DELAYS": "start:1"}  # a test takes servers made one after the other to differ by a second
