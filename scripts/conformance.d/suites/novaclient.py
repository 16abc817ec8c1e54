"""the functional tests of python-novaclient"""

import installs
import unittests


def steps(cloud, choice):
    programs = installs.clients()
    tests = choice.of("novaclient", lambda: unittests.found_in(cloud, programs, "novaclient.tests.functional"))
    yield (
        "novaclient",
        unittests.run(cloud, programs, tests, TOX_ENV_DIR=str(programs.parent), OS_NOVACLIENT_NETWORK="private"),
    )
