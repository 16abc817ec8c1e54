"""Adapts Heat's resource types to common templates and to the APIs of this cloud."""

from __future__ import annotations

from typing import Any, NoReturn

KEY_GENERATION_MICROVERSION = "2.91"
NO_CLOUDFORMATION = (
    "This cloud has no CloudFormation API, so Heat cannot create signed URLs or access keys. "
    "Use signal_url with a token instead of alarm_url, HEAT_SIGNAL instead of CFN_SIGNAL, "
    "POLL_SERVER_HEAT instead of POLL_SERVER_CFN, RAW instead of HEAT_CFNTOOLS, and native instead of AWS types."
)


def adapt() -> None:
    """Patch Heat. A lower max_nova_api_microversion would instead break the properties that need a newer one."""
    _default_to_automatic_network()
    _generate_key_pairs()
    _refuse_cloudformation()


def _default_to_automatic_network() -> None:
    """Let a server omit its networks, which the Compute API requires since microversion 2.37."""
    from novaclient.v2.servers import ServerManager

    create = ServerManager.create
    ServerManager.create = lambda *args, nics=None, **others: create(*args, nics=nics or "auto", **others)


def _generate_key_pairs() -> None:
    """Let a key pair omit its public key, which the Compute API requires since microversion 2.92."""
    from heat.engine.resource import Resource
    from heat.engine.resources.openstack.nova.keypair import KeyPair

    def client(key: Any, name: str | None = None, version: str | None = None) -> Any:
        is_generated = name is None and not key.properties[key.PUBLIC_KEY]
        return Resource.client(key, name, KEY_GENERATION_MICROVERSION if is_generated else version)

    KeyPair.client = client
    KeyPair.validate = Resource.validate  # The subclass adds only checks of the microversion.


def _refuse_cloudformation() -> None:
    """Name the missing API. Heat would report a missing permission or endpoint."""
    from heat.common import exception
    from heat.engine.clients.os.heat_plugin import HeatClientPlugin
    from heat.engine.resources.stack_user import StackUser

    def refuse(_: Any) -> NoReturn:
        raise exception.Error(NO_CLOUDFORMATION)

    StackUser._create_keypair = HeatClientPlugin.get_heat_cfn_url = refuse
