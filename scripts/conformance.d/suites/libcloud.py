"""a journey of Apache Libcloud"""

import installs
import unittests

JOURNEY = True


def steps(cloud, choice):
    yield "libcloud", unittests.journey(cloud, installs.clients(), "with_libcloud")
