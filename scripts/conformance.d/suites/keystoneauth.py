"""a journey through keystoneauth's ways to log in"""

import installs
import unittests

JOURNEY = True


def steps(cloud, choice):
    yield "keystoneauth", unittests.journey(cloud, installs.clients(), "with_keystoneauth")
