"""the acceptance tests of gophercloud 0.12.0, as Debian packs them: identity, image, compute, networks, volumes"""

import re

import installs
from results import FAILED, PASSED, SKIPPED, not_run

JOURNEY = True
PACKAGES = (
    "golang-github-gophercloud-gophercloud-dev=0.12.0*", "golang-1.19-go", "golang-1.19-src",
    "golang-golang-x-crypto-dev", "golang-golang-x-sys-dev", "golang-gopkg-yaml.v2-dev",
)  # fmt: skip
_ACCEPTANCE = "github.com/gophercloud/gophercloud/acceptance/openstack"
_RESULT = re.compile(r"^=== RUN +(\w+)\n(.*?)^--- (PASS|FAIL|SKIP): \1 ", re.M | re.S)
_WORDS = {"PASS": PASSED, "FAIL": FAILED, "SKIP": SKIPPED}
_EXTENSIONS = (  # all but those of load balancers, firewalls, VPNs, trunks and VLANs of guests
    "agents", "dns", "layer3", "mtu", "networkipavailabilities", "portsbinding", "qos/policies", "qos/rules",
    "qos/ruletypes", "quotas", "rbacpolicies", "subnetpools",
)  # fmt: skip
_TESTED = {  # what its tests are called here -> a package
    "identity": "identity/v3",
    "imageservice": "imageservice/v2",
    "compute": "compute/v2",
    "blockstorage": "blockstorage/v3",
    "volume-extensions": "blockstorage/extensions",
    "networking": "networking/v2",
    "extensions": "networking/v2/extensions",
    **{name.replace("/", "-"): f"networking/v2/extensions/{name}" for name in _EXTENSIONS},
}
_FROM_THE_INTERNET = ("TestImageStage", "TestCreateImport")


def _why(printed):
    """The line of its failure, else the last."""
    lines = re.sub(r"\x1b\[[0-9;]*m", "", printed).splitlines() or [""]
    return next((line for line in lines if "Failure in" in line), lines[-1]).split(": ", 1)[-1]


def options(choice):
    """Its tests look each second, and must see a server reboot; one takes a boot to end in a later second."""
    return {"NOVA0_FAKE__SHUTDOWN_S": "2", "NOVA0_FAKE__DELAYS": "start:1"}


def steps(cloud, choice):
    root = installs.from_debian("gophercloud", *PACKAGES)
    go = {
        "GOROOT": str(root / "usr/lib/go-1.19"), "GOPATH": str(root / "usr/share/gocode"),
        "GOCACHE": str(root / "cache"), "GO111MODULE": "off", "CGO_ENABLED": "0",
    }  # fmt: skip
    variables = cloud.variables() | {
        "OS_DOMAIN_ID": "default", "OS_IMAGE_ID": cloud.images[0], "OS_FLAVOR_ID": "42", "OS_FLAVOR_ID_RESIZE": "84",
        "OS_NETWORK_ID": cloud.network, "OS_POOL_NAME": "public", "OS_EXTGW_ID": cloud.public, "OS_BRANCH": "master",
        "OS_PORTFORWARDING_ENVIRONMENT": "1",
    }  # fmt: skip
    found = {}
    for service, package in _TESTED.items():
        program = root / f"{service}.test"
        if not program.exists():
            words = ("test", "-c", "-vet=off", "-tags", "acceptance", "-o", program, f"{_ACCEPTANCE}/{package}")
            print(cloud.run(f"{go['GOROOT']}/bin/go", *words, environment=go), end="")
        every = cloud.run(program, "-test.list", ".").split()
        tests = [test for test in every if choice.among([f"{service}.{test}"])]
        found |= not_run([f"{service}.{test}" for test in tests])
        for test in tests:  # a process each, for a panic in one ends all
            if test in _FROM_THE_INTERNET:
                found[f"{service}.{test}"] = SKIPPED, "it fetches an image from the internet"
                continue
            output = cloud.run(program, "-test.v", "-test.timeout=90s", f"-test.run=^{test}$", environment=variables)
            for _, printed, outcome in _RESULT.findall(output):
                found[f"{service}.{test}"] = _WORDS[outcome], _why(printed)
    yield "gophercloud", found
