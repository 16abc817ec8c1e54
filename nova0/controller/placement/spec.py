"""Declares the placement service, which shows and amends what the scheduler knows."""

from nova0.controller.specs.model import Api, Catalog, Mount, ServiceSpec

SPEC = ServiceSpec(
    name="placement",
    layer=30,
    apis=(
        Api(
            "placement",
            (
                Mount(
                    "/placement",
                    ("api.placement",),
                    dispatcher="api.placement.service:PlacementService",
                    microversions="api.placement.service",
                    is_stateless=True,
                ),
            ),
            error_body="api.placement.error_body:shape",
            port=8778,
        ),
    ),
    catalog=(Catalog("placement", "placement", "/placement"),),
    tables=("db.placement_tables",),
    history=("consumer",),  # Its project is any text that the writer of the allocations has chosen.
    plain="allocation consumer custom_name resource_provider",
)
