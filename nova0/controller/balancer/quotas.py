"""The quotas of load balancers and their parts. The limits are keyed by the names of the kinds."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from nova0.controller.balancer.kinds import BALANCER, KINDS, Kind
from nova0.controller.balancer.spec import SPEC
from nova0.controller.balancer.tables import BalancerPartRow, BalancerRow
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.context import RequestContext
from nova0.controller.errors import Forbidden
from nova0.controller.quota import declared, remedy
from nova0.controller.quota.enforcement import Excess


def check(project_id: str, added: Iterable[Kind]) -> None:
    """Raise Forbidden if the project has too many of these kinds. Call this in the transaction that added them."""
    limits = declared.api_limits(SPEC, project_id)
    for kind in (one for one in added if limits[one.name] >= 0):
        count, limit = _count(project_id, kind), limits[kind.name]
        if count > limit:
            advice = remedy.for_project(project_id, [Excess(SPEC.quota_prefix + kind.name, 0, count, limit)])
            raise Forbidden(f"Quota exceeded for {kind.name}: the project's limit is {limit}. {advice}", "OverQuota")


def report(context: RequestContext, project_id: str) -> declared.Report:
    """Return the limits and the usage for `nova0 quota`."""
    used = {SPEC.quota_prefix + name: _count(project_id, kind) for name, kind in KINDS.items()}
    return declared.Report(declared.limits_of(SPEC, project_id), used)


@service_call("load-balancer GET /lbaas/quotas", needs="reader", resource="quota")
def customized(caller: Caller) -> dict[str, dict[str, int]]:
    """Return the limits of the visible projects that have their own, by project ID."""

    def transaction() -> dict[str, dict[str, int]]:
        return {
            id: declared.api_limits(SPEC, id) for id in sorted(declared.overrides(SPEC)) if caller.context.can_see(id)
        }

    return caller.store.read(transaction)


@service_call("load-balancer GET /lbaas/quotas/defaults", needs="reader", resource="quota")
def defaults(caller: Caller) -> dict[str, int]:
    return caller.store.read(lambda: declared.api_limits(SPEC, ""))


@service_call("load-balancer GET /lbaas/quotas/{id}", needs="reader", resource="quota")
def get(caller: Caller, project_id: str) -> dict[str, int]:
    if not caller.context.can_see(project_id):
        raise Forbidden("Only an administrator can read the quotas of another project.")
    return caller.store.read(lambda: declared.api_limits(SPEC, project_id))


@service_call("load-balancer PUT /lbaas/quotas/{id}", needs="admin", resource="quota")
@transactional
def update(caller: Caller, project_id: str, limits: Mapping[str, int | None]) -> dict[str, int]:
    """Set some limits, and return all. None restores a default."""
    return declared.change_api_limits(SPEC, project_id, limits)


@service_call("load-balancer DELETE /lbaas/quotas/{id}", needs="admin", resource="quota")
def reset(caller: Caller, project_id: str) -> None:
    update(caller, project_id, dict.fromkeys(KINDS))


def _count(project_id: str, kind: Kind) -> int:
    rows = BalancerRow.select() if kind is BALANCER else BalancerPartRow.filter(kind=kind.name)
    return int(rows.filter(project_id=project_id).count())
