"""a playbook of Ansible's collection openstack.cloud; each task is a test"""

import json
import re

import installs
from results import DATA, FAILED, PASSED, not_run

JOURNEY = True
PINS = ("ansible==12.3.0", "ansible-core==2.19.15", "openstacksdk==4.4.1")  # its openstack.cloud fails with SDK 4.22
PLAYBOOK = DATA / "journeys/ansible.yml"


def steps(cloud, choice):
    programs = installs.from_pypi("ansible", *PINS)
    variables = {
        "OS_CLOUD": "devstack-admin", "ANSIBLE_STDOUT_CALLBACK": "ansible.posix.jsonl", "ANSIBLE_PIPELINING": "1",
        "ANSIBLE_PYTHON_INTERPRETER": str(programs / "python"), "LC_ALL": "C.UTF-8",
    }  # fmt: skip
    output = cloud.run(
        programs / "ansible-playbook", "-i", "localhost,", "-c", "local", PLAYBOOK, environment=variables
    )
    found = not_run(re.findall(r"^    - name: (.*)$", PLAYBOOK.read_text(), re.M))
    for event in (json.loads(line) for line in output.splitlines() if line.startswith('{"')):
        if outcome := {"v2_runner_on_ok": PASSED, "v2_runner_on_failed": FAILED}.get(event["_event"]):
            found[event["task"]["name"]] = outcome, str(event["hosts"]["localhost"].get("msg", ""))
    yield "ansible", found
