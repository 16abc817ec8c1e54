"""Check this machine for problems and suggest fixes.

The checks cover KVM, libvirt permissions, bridges, the firewall, multicast, free ports, disk, memory, the clock,
packages, keys, local server records, volume pools and orphaned guests. On a controller, they also cover the database
and all health issues of the cloud. The exit code is 1 if a problem prevents servers from running on this machine.

The firewall is tested with packets on temporary devices. Nothing else is changed without --fix, which shows persistent
rules for ufw, firewalld, Docker, iptables or nftables and applies them after confirmation
(docs/how-to/firewalls.md). With --fix, the exit code is also 1 if the firewall still blocks something
afterwards.

Example:
    $ nova0 doctor
    CHECK    STATE    DETAIL
    KVM      warning  the KVM test timed out; emulating
        guests run emulated, which is slower; enable virtualisation in the firmware ...
    dnsmasq  blocks   not installed (DHCP)
        apt-get install --no-install-recommends dnsmasq-base
    $ nova0 doctor --host lab2
    $ sudo nova0 doctor --fix
"""

import argparse
import contextlib
import os
import sys
from typing import Any

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--fake", action="store_true", help="check only what `nova0 up --fake` needs")
    parser.add_argument("--host", metavar="HOST", help="run the checks on this host (admin only)")
    parser.add_argument("--fix", action="store_true", help="add the firewall rules that nova0 needs on this machine")
    parser.add_argument("--yes", action="store_true", help="with --fix: do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from dataclasses import asdict

    from nova0.cli import doctor_output
    from nova0.cli.failure import Failure

    if args.fix and (args.host or args.fake):
        raise Failure("--fix changes the firewall of this machine, so it takes neither --host nor --fake", code=2)
    if args.yes and not args.fix:
        raise Failure("--yes needs --fix", code=2)
    findings = doctor_output.without_symptoms(_of_host(args) if args.host else _of_this_machine(args))
    unfixed = args.fix and any(one.subject.startswith("firewall") and one.level != "ok" for one in findings)
    return Result(
        [asdict(finding) for finding in findings],
        Rows(["CHECK", "STATE", "DETAIL", "REMEDY"], list(map(doctor_output.row, findings)), below="REMEDY"),
        code=1 if unfixed or any(finding.level == "blocks" for finding in findings) else 0,
    )


def _fix_firewall(look: Any, *, yes: bool) -> None:
    """Show the rules that the packet tests call for, ask, and apply them. Standard output is left to the findings."""
    from nova0.cli.asking import confirm
    from nova0.cli.checks import firewall
    from nova0.cli.failure import Failure
    from nova0.cli.machine import firewall_rules
    from nova0.config import CONF
    from nova0.host.network.firewall.probe import BRIDGED6

    if look.networks and not firewall.can_test(look):
        raise Failure("--fix needs root, iproute2 and nftables: run `sudo nova0 doctor` to see what is missing")
    with contextlib.redirect_stdout(sys.stderr):
        result = firewall.test(look)
        if not result.blocked and not result.closed:
            print("No blocked traffic was found, so the firewall was not changed.")
            return
        plan = firewall_rules.plan(
            firewall_rules.Needs(
                forwarding=bool(result.blocked),
                bridged_ipv6=BRIDGED6 in result.blocked,
                ports=result.closed,
                subnet=str(result.nic.address.network) if result.nic else "",
                nic=result.nic.name if result.nic else "",
                underlay=bool(result.closed) and CONF.encrypt_underlay,
            )
        )
        if not plan.commands:
            print(
                "The firewall that blocks the traffic was not recognized. docs/how-to/firewalls.md lists what to allow."
            )
            return
        print(plan.describe())
        confirm("Apply these changes?", yes)
        plan.apply()


def _of_host(args: argparse.Namespace) -> list[Any]:
    from urllib.parse import quote

    from nova0.cli.cloud.cloud import Cloud
    from nova0.drivers.findings import BLOCKS, Finding

    cloud = Cloud.of(args, os.environ.get("OS_CLOUD") or "nova0-admin")
    checks = cloud.get("nova0", f"/hosts/{quote(args.host, safe='')}/doctor")["checks"]
    return [
        Finding(one["name"], BLOCKS if one["state"] == "failed" else one["state"], one["text"], one["remedy"] or "")
        for one in checks
    ]


def _of_this_machine(args: argparse.Namespace) -> list[Any]:
    from pathlib import Path

    from nova0.cli.checks import (
        configuration,
        data_files,
        firewall,
        guests,
        images,
        links,
        membership,
        missing_resources,
        packages,
        patroni,
        ports,
        proxies,
        records,
        redundancy,
        reports,
        room,
        services,
        shutdown,
        store,
        tunnels,
    )
    from nova0.cli.machine import processes, role, settings
    from nova0.drivers.findings import Look, refusal
    from nova0.host.compute import compute_host  # noqa: F401  (it declares network_driver)
    from nova0.host.virt import driver_loader
    from nova0.host.volumes import backends
    from nova0.objects.errors import DriverError
    from nova0.processes import node_options

    conf = settings.load(args)
    state_path = Path(conf.state_path)
    stored = role.load(state_path)
    options = stored.environment if stored else {}
    look = Look(
        state_path,
        port=int(options.get("NOVA0_API__OSAPI_LISTEN_PORT", 8774)),
        listen=options.get("NOVA0_API__OSAPI_LISTEN", "127.0.0.1"),
        running=processes.holder(state_path, "up") is not None,
    )
    name = "fake" if args.fake else options.get("NOVA0_COMPUTE_DRIVER", conf.compute_driver)
    host = node_options.wanted_name()
    try:
        driver = driver_loader.find(name, host)(host, "", state_path)
        wanted = options.get("NOVA0_NETWORK_DRIVER", conf.network_driver)
        look.networks = (driver.network_driver if args.fake or wanted == "auto" else wanted) == "linux"
        findings = driver.diagnose(look) + backends.findings(host, driver.simulated, look)
    except DriverError as error:
        findings = [refusal("driver", error.message)]
    if args.fix:
        _fix_firewall(look, yes=args.yes)
    subjects = (
        configuration,
        packages,
        tunnels,
        links,
        firewall,
        ports,
        room,
        proxies,
        membership,
        guests,
        shutdown,
        store,
        data_files,
        missing_resources,
        patroni,
        redundancy,
        images,
        records,
        reports,
        services,
    )
    return findings + [finding for subject in subjects for finding in subject.check(look)]
