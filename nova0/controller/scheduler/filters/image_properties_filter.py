"""The host can run the image's architecture, hypervisor type, vm mode and hypervisor version."""

from __future__ import annotations

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request
from nova0.controller.scheduler.values.versions import satisfies
from nova0.objects import architecture as architectures
from nova0.objects import capabilities

_NAMES = ("img_hv_type", "hw_vm_mode", "img_hv_requested_version")


class ImagePropertiesFilter(Filter):
    run_on_rebuild = True

    def host_passes(self, host: HostView, request: Request) -> bool:
        architecture, kind, mode, version = self.key(request)
        if version and not satisfies(host.state.hypervisor_version, version):
            return False
        wanted = (kind, mode)
        if not (architecture or any(wanted)):
            return True
        supported = host.state.supported or [(host.state.arch, host.state.hypervisor_type.lower(), "hvm")]
        return any(
            (architecture is None or architectures.runs_on(architecture, architectures.canonical(offer[0])))
            and all(want is None or want.lower() == has.lower() for want, has in zip(wanted, offer[1:], strict=True))
            for offer in supported
        )

    def lack(self, host: HostView, request: Request) -> tuple[float, str] | None:
        mode = capabilities.vm_mode(request.image_properties)
        if mode == capabilities.VM or any(offer[2] == mode for offer in host.state.supported):
            return None
        return 0, f"{host.host} does not run {capabilities.mode_name(mode)}: add a driver to its compute_driver"

    def applies(self, request: Request) -> bool:
        return any(self.key(request))

    def key(self, request: Request) -> tuple[str | None, ...]:
        properties = request.image_properties
        return architectures.of_image(properties), *(properties.get(name) for name in _NAMES)
