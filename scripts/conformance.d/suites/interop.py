"""those of Tempest's tests that "OpenStack Powered Compute" asks for"""

from suites import tempest


def steps(cloud, choice):
    if ids := choice.of("interop"):
        yield "interop", tempest.run(cloud, ids)
