"""the functional tests of python-cinderclient"""

import installs
import unittests


def steps(cloud, choice):
    programs = installs.clients()
    variables = cloud.variables() | {"OS_CINDERCLIENT_EXEC_DIR": str(programs)}
    tests = choice.among(unittests.found_in(cloud, programs, "cinderclient.tests.functional"))
    yield "cinderclient", unittests.run(cloud, programs, tests, processes=2, **variables)
