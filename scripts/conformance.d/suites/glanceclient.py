"""a journey of the `glance` command, and those of its own functional tests that only read"""

import installs
import unittests

JOURNEY = True


def steps(cloud, choice):
    programs = installs.clients()
    own = unittests.found_in(cloud, programs, "glanceclient.tests.functional.v2.test_readonly_glance")
    found = unittests.run(cloud, programs, own, OS_GLANCECLIENT_EXEC_DIR=str(programs))
    yield "glanceclient", found | unittests.journey(cloud, programs, "with_glanceclient")
