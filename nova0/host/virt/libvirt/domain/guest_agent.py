"""What QEMU's guest agent does inside a guest whose image says hw_qemu_guest_agent=yes. It is the tenant's program: it
may be absent, or never answer."""

from __future__ import annotations

import logging
from typing import Any

from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError

LOG = logging.getLogger(__name__)
TIMEOUT_S = 20  # libvirt's own is for ever
ERR_AGENT_COMMAND_TIMEOUT = 112  # Since version 11.2, libvirt has this code for a command without a reply.


def set_password(domain: Any, user: str, password: str) -> None:
    """Raises DriverError."""
    if not _prepared(domain):
        raise DriverError(
            "QEMU guest agent is not enabled: the image must include the agent and set hw_qemu_guest_agent=yes"
        )
    try:
        domain.setUserPassword(user, password)
    except libvirt.libvirtError as error:
        why = str(error).replace(password, "...")[:300]
        raise DriverError(f"{why}: check that qemu-guest-agent runs in the guest") from None


def answers(domain: Any) -> bool:
    """Return whether the agent replies to a read-only command. Only such an agent may be asked to freeze."""
    try:
        if not _prepared(domain):
            return False
        domain.getTime()
    except libvirt.libvirtError as error:
        if _is_silence(error):
            LOG.info("%s is copied without quiescing: its guest agent does not answer", domain.name())
            return False
    return True


def freeze(domain: Any) -> bool:
    """Whether its file systems are flushed and stand still. `thaw` follows in either case."""
    try:
        return _prepared(domain) and domain.fsFreeze() >= 0
    except libvirt.libvirtError as error:
        LOG.info("%s is copied without quiescing: %.200r", domain.name(), str(error))
        return False


def thaw(domain: Any) -> bool:
    """False where an agent is there and did not answer."""
    try:
        if _prepared(domain):
            domain.fsThaw()
    except libvirt.libvirtError as error:  # else there is none, it refuses, or the guest does not run
        return not (_is_silence(error) and "state='connected'" in domain.XMLDesc())
    return True


def _is_silence(error: libvirt.libvirtError) -> bool:
    codes = libvirt.VIR_ERR_AGENT_UNRESPONSIVE, libvirt.VIR_ERR_AGENT_UNSYNCED, ERR_AGENT_COMMAND_TIMEOUT
    return error.get_error_code() in codes


def _prepared(domain: Any) -> bool:
    if guest_xml.AGENT_CHANNEL not in domain.XMLDesc():
        return False
    domain.agentSetResponseTimeout(TIMEOUT_S)
    return True
