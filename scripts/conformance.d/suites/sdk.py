"""the functional tests of openstacksdk"""

import installs
import unittests


def steps(cloud, choice):
    for flavor in ("42", "84"):  # its tests take m1.tiny for the smallest
        cloud.admin.delete("compute", f"/flavors/{flavor}")
    (cloud.folder / "CONTRIBUTING.rst").write_text("Some of its tests upload a file of this name.")
    programs = installs.clients()
    seconds = dict.fromkeys(("OPENSTACKSDK_FUNC_TEST_TIMEOUT", "OS_TEST_TIMEOUT"), "60")  # else 5, as for a unit test
    variables = {"PYTHONPATH": str(installs.sdk_examples()), **seconds}
    tests = choice.of("sdk", lambda: unittests.found_in(cloud, programs, "openstack.tests.functional", **variables))
    yield "sdk", unittests.run(cloud, programs, tests, **variables)
