"""Limits the signals of the accounts that Heat creates for stacks."""

from __future__ import annotations

from typing import Any


def restrict() -> None:
    """Let an account signal only the resource that it belongs to. Heat lets it signal all resources of its stack."""
    from heat.common import context, exception
    from heat.engine.service import EngineService
    from heat.engine.stack import Stack

    send = EngineService.resource_signal

    def resource_signal(engine: Any, caller: Any, stack_identity: Any, resource_name: str, **others: Any) -> Any:
        if "member" not in map(str.lower, caller.roles):
            resource = Stack.load(caller, stack=engine._get_stack(caller, stack_identity)).resource_get(resource_name)
            if resource is None or resource.data().get("user_id") != caller.user_id:
                raise exception.Forbidden(action="resource:signal")
        return send(engine, caller, stack_identity, resource_name, **others)

    EngineService.resource_signal = context.request_context(resource_signal)
