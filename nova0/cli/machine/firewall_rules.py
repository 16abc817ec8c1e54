"""Plan and apply persistent rules that let nova0's traffic through the firewalls that are active on this machine.

ufw and firewalld store rules themselves. Docker, iptables and nftables do not, so their rules go into a script that a
systemd unit runs at boot. Every step can be repeated without adding a rule twice.
"""

from __future__ import annotations

import json
import shlex
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from nova0.cli.checks.ports import Range
from nova0.cli.failure import Failure
from nova0.host.network.firewall.packets import VXLAN_PORT
from nova0.host.network.requirements import ENVIRONMENT
from nova0.system import atomic_file, programs

SCRIPT = Path("/etc/nova0/firewall.sh")
UNIT = Path("/etc/systemd/system/nova0-firewall.service")
FIREWALLD_CONF = Path("/etc/firewalld/firewalld.conf")
TIMEOUT_S = 120.0
BRIDGES, UPLINKS, UNDERLAY = "n0b+", "n0u+", "n0w+"
# Pairs of incoming and outgoing interfaces; "" matches any. nova0's own tables filter this traffic further.
FORWARDED = ((BRIDGES, BRIDGES), (UPLINKS, ""), ("", UPLINKS))

_SCRIPT_HEADER = ["#!/bin/sh", "# Written by `nova0 doctor --fix`. It adds only the rules that are missing.", "set -e"]
_FIREWALL_UNITS = "nftables.service netfilter-persistent.service iptables.service ip6tables.service"
_UNIT_TEXT = f"""# Written by `nova0 doctor --fix`.
[Unit]
Description=Firewall rules for nova0
After=docker.service {_FIREWALL_UNITS}
Before=nova0.service
PartOf={_FIREWALL_UNITS}
ReloadPropagatedFrom={_FIREWALL_UNITS}
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh {SCRIPT}
ExecReload=/bin/sh {SCRIPT}
[Install]
WantedBy=multi-user.target
"""
# These programs rewrite their nftables tables, so a rule that nova0 inserted there would not last.
_MANAGED_TABLES = ("nova0_", "firewalld", "docker-", "libvirt", "netavark", "kube-proxy", "f2b-")


@dataclass(frozen=True)
class Needs:
    """The traffic to allow. `ports` are opened to `subnet`, which is on the interface `nic`."""

    forwarding: bool = False
    bridged_ipv6: bool = False
    ports: Sequence[Range] = ()
    subnet: str = ""
    nic: str = ""
    underlay: bool = False  # VXLAN arrives inside WireGuard


@dataclass
class Plan:
    """Files to write, then commands to run. `notes` describe side effects that the operator should know first."""

    firewalls: list[str] = field(default_factory=list)
    files: dict[Path, str] = field(default_factory=dict)
    commands: list[list[str]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    def describe(self) -> str:
        lines = [f"Changes for {' and '.join(self.firewalls)}:"]
        for path, text in self.files.items():
            lines += [f"  write {path}:", *(f"      {line}" for line in text.splitlines())]
        lines += [f"  {shlex.join(command)}" for command in self.commands]
        return "\n".join([*lines, *self.notes])

    def apply(self) -> None:
        """Raises Failure at the first step that fails. The steps before it stay in effect."""
        for path, text in self.files.items():
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                atomic_file.write(path, text, 0o644)
            except OSError as error:
                raise Failure(f"cannot write {path}: {error.strerror}; no firewall rule was changed") from error
        for command in self.commands:
            done = _run(command)
            if done.returncode:
                reason = " ".join((done.stderr or done.stdout).split())[-300:]
                raise Failure(f"`{shlex.join(command)}` failed: {reason}. Fix that and run `nova0 doctor --fix` again")


def plan(needs: Needs) -> Plan:
    """Return the changes for every active firewall. The plan has no commands if no known firewall is active."""
    result = Plan()
    ufw = "Status: active" in _output("ufw", "status")
    firewalld = _output("firewall-cmd", "--state").strip() == "running"
    if ufw:  # Its rules are in the same FORWARD chain as Docker's, so they cover Docker's drop policy too.
        _add_ufw(result, needs)
    if firewalld:
        _add_firewalld(result, needs)
    lines = [] if ufw or firewalld else _iptables_lines(result, needs)
    if lines := lines + _nftables_lines(result, needs):
        _add_script(result, lines)
    result.firewalls = list(dict.fromkeys(result.firewalls))
    return result


def _add_ufw(result: Plan, needs: Needs) -> None:
    rules = []
    for incoming, outgoing in FORWARDED if needs.forwarding else ():
        rules.append("route allow" + f" in on {incoming}" * bool(incoming) + f" out on {outgoing}" * bool(outgoing))
    rules += [f"allow from {needs.subnet} to any port {one.numbers(':')} proto {one.protocol}" for one in needs.ports]
    if needs.underlay:
        rules.append(f"allow in on {UNDERLAY} to any port {VXLAN_PORT} proto udp")
    result.firewalls.append("ufw")
    result.commands += [["ufw", *rule.split(), "comment", "nova0"] for rule in rules]


def _add_firewalld(result: Plan, needs: Needs) -> None:
    """Use a zone for traffic from nova0's interfaces, and a policy for traffic to them from other zones."""
    steps = []
    interfaces = [BRIDGES, UPLINKS] * needs.forwarding + [UNDERLAY] * needs.underlay
    if interfaces:
        if "nova0" not in _output("firewall-cmd", "--permanent", "--get-zones").split():
            steps.append(["--new-zone=nova0"])
        steps.append(["--zone=nova0", "--set-target=ACCEPT"])
        # Unlike --add-interface, this also moves an interface that the operator had put into another zone.
        steps.append(["--zone=nova0", *(f"--change-interface={name}" for name in interfaces)])
    if needs.forwarding:
        if "nova0-inbound" not in _output("firewall-cmd", "--permanent", "--get-policies").split():
            steps.append(["--new-policy=nova0-inbound"])
        for setting in ("--set-target=ACCEPT", "--add-ingress-zone=ANY", "--add-egress-zone=nova0"):
            steps.append(["--policy=nova0-inbound", setting])
    if needs.ports:
        zone = _output("firewall-cmd", f"--get-zone-of-interface={needs.nic}").strip()
        source = f"rule family=ipv4 source address={needs.subnet}"
        rules = [f"{source} port port={one.numbers()} protocol={one.protocol} accept" for one in needs.ports]
        steps.append([f"--zone={zone}"] * bool(zone) + [f"--add-rich-rule={rule}" for rule in rules])
    result.firewalls.append("firewalld")
    result.commands += [["firewall-cmd", "--permanent", *step] for step in steps]
    if needs.forwarding:
        _add_docker_under_firewalld(result)
    if needs.bridged_ipv6 and "IPv6_rpfilter=no" not in (settings := _read(FIREWALLD_CONF)):
        edit = "s/^IPv6_rpfilter=.*/IPv6_rpfilter=no/"
        if not any(line.startswith("IPv6_rpfilter=") for line in settings):
            edit = "$a IPv6_rpfilter=no"
        result.commands.append(["sed", "--in-place", "--follow-symlinks", edit, str(FIREWALLD_CONF)])
        result.notes.append(
            "firewalld's IPv6 reverse path filter drops bridged IPv6. It can only be disabled for the whole host."
        )
    result.commands.append(["firewall-cmd", "--reload"])
    result.notes.append("The reload discards rules that were added without --permanent or directly with iptables.")


def _add_docker_under_firewalld(result: Plan) -> None:
    """Use direct rules against Docker's drop policy, because a reload of firewalld can flush DOCKER-USER."""
    for program, family in (("iptables", "ipv4"), ("ip6tables", "ipv6")):
        if "-P FORWARD DROP" in _output(program, "-w", "-S", "FORWARD"):
            add = ["firewall-cmd", "--permanent", "--direct", "--add-rule", family, "filter", "FORWARD", "0"]
            result.commands += [[*add, *_iptables_match(*pair).split(), "-j", "ACCEPT"] for pair in FORWARDED]
            result.firewalls.append("Docker")


def _iptables_match(incoming: str, outgoing: str) -> str:
    return f"-i {incoming} " * bool(incoming) + f"-o {outgoing} " * bool(outgoing)


def _iptables_lines(result: Plan, needs: Needs) -> list[str]:
    lines = []
    for program in ("iptables", "ip6tables"):
        listing = _output(program, "-w", "-S").splitlines()
        rejects = any("DROP" in line or "REJECT" in line for line in listing)
        rules: list[tuple[str, str]] = []
        chain = "DOCKER-USER" if "-N DOCKER-USER" in listing else "FORWARD"
        if needs.forwarding and (rejects or chain == "DOCKER-USER"):
            if chain == "DOCKER-USER":  # Docker keeps the rules of this chain if it exists already.
                lines.append(f"{program} -w -N {chain} 2>/dev/null || true")
            rules += [(chain, _iptables_match(*pair)) for pair in FORWARDED]
        if rejects and program == "iptables":
            rules += [("INPUT", f"-s {needs.subnet} -p {p.protocol} --dport {p.numbers(':')} ") for p in needs.ports]
        if rejects and needs.underlay:
            rules.append(("INPUT", f"-i {UNDERLAY} -p udp --dport {VXLAN_PORT} "))
        for chain, match in rules:
            rule = f"{chain} {match}-j ACCEPT"
            lines.append(f"{program} -w -C {rule} 2>/dev/null || {program} -w -I {rule}")
            result.firewalls.append("Docker" if chain == "DOCKER-USER" else "iptables")
    return lines


def _nftables_lines(result: Plan, needs: Needs) -> list[str]:
    """Insert rules into each native base chain that can drop, because an accept in another table has no effect."""
    lines = []
    has_iptables = bool(_output("iptables", "--version"))
    listing = json.loads(_output("nft", "-j", "list", "chains") or "{}").get("nftables", [])
    for chain in (item["chain"] for item in listing if "chain" in item):
        family, table, name = chain["family"], chain["table"], chain["name"]
        of_iptables = has_iptables and family != "inet" and name in ("INPUT", "FORWARD")
        if of_iptables or family not in ("ip", "ip6", "inet") or table.startswith(_MANAGED_TABLES):
            continue
        matches = _nftables_matches(chain.get("hook", ""), family, needs) if chain.get("type") == "filter" else []
        text = _output("nft", "list", "table", family, table) if matches else ""
        where = shlex.join([family, table, name])
        for match in matches if "drop" in text or "reject" in text else ():
            rule = shlex.quote(f"{match} accept")
            exists = f"nft list chain {where} | tr -d '\\t' | grep -qxF {rule}"
            lines.append(f"{exists} || nft insert rule {where} {rule}")
            result.firewalls.append("nftables")
    return lines


def _nftables_matches(hook: str, family: str, needs: Needs) -> list[str]:
    """Return the matches exactly as `nft list` prints them, so that the script recognizes them."""
    matches = []
    if hook == "forward" and needs.forwarding:
        for pair in FORWARDED:
            names = zip(("iifname", "oifname"), pair, strict=True)
            matches.append(" ".join(f'{key} "{name.replace("+", "*")}"' for key, name in names if name))
    if hook == "input" and family != "ip6":
        matches += [f"ip saddr {needs.subnet} {one.protocol} dport {one.numbers()}" for one in needs.ports]
    if hook == "input" and needs.underlay:
        matches.append(f'iifname "{UNDERLAY.replace("+", "*")}" udp dport {VXLAN_PORT}')
    return matches


def _add_script(result: Plan, lines: list[str]) -> None:
    """Add the lines to the boot script. Lines from an earlier run are kept."""
    existing = _read(SCRIPT) or _SCRIPT_HEADER
    result.files[SCRIPT] = "".join(f"{line}\n" for line in [*existing, *(one for one in lines if one not in existing)])
    result.commands.append(["sh", str(SCRIPT)])
    if Path("/run/systemd/system").is_dir():
        result.files[UNIT] = _UNIT_TEXT
        result.commands += [["systemctl", "daemon-reload"], ["systemctl", "enable", "--now", UNIT.name]]
    else:
        result.notes.append(f"This machine has no systemd. Run `sh {SCRIPT}` at each boot, after the firewall starts.")


def _read(path: Path) -> list[str]:
    try:
        return path.read_text().splitlines()
    except FileNotFoundError:
        return []


def _run(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    try:
        return programs.run(command, env=ENVIRONMENT, timeout_s=TIMEOUT_S)
    except FileNotFoundError:
        return subprocess.CompletedProcess(command, 127, "", f"{command[0]} is not installed")
    except subprocess.TimeoutExpired:
        raise Failure(f"`{shlex.join(command)}` did not finish in {TIMEOUT_S:g} s; check that firewall") from None


def _output(*command: str) -> str:
    """Return a command's output, or "" if the program is missing or fails."""
    done = _run(command)
    return "" if done.returncode else done.stdout
