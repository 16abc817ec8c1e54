"""a journey of osc-placement"""

import installs
import unittests

JOURNEY = True


def steps(cloud, choice):
    yield "osc-placement", unittests.journey(cloud, installs.clients(), "with_osc_placement")
