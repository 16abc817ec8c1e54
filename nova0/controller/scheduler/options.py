"""The scheduler's options, under Nova's names; the names of older releases are read too."""

from __future__ import annotations

from typing import Any

from oslo_config import cfg

from nova0 import config


def _old(name: str, group: str = "DEFAULT") -> cfg.DeprecatedOpt:
    return cfg.DeprecatedOpt(name, group=group)


def _of(name: str, *more: cfg.DeprecatedOpt) -> dict[str, Any]:
    """Also read as Nova writes it: in [filter_scheduler], and where it stood before."""
    return {"deprecated_opts": [_old(name, "filter_scheduler"), *more]}


def _multiplier(name: str, default: float, help: str, **more: Any) -> cfg.FloatOpt:
    option = f"{name}_weight_multiplier"
    return cfg.FloatOpt(option, default=default, help=help, **_of(option), **more)


config.declare(
    [
        cfg.StrOpt(
            "scheduler_driver",
            default="filter",
            help="Scheduling policy: filter, caching, chance, simple, multi, zone, least_cost, vsa, or a custom class "
            "(package.module:Class or /path/of/a/file.py:Class).",
            deprecated_opts=[_old("scheduler_driver"), _old("driver", "scheduler")],
        ),
        cfg.StrOpt(
            "compute_scheduler_driver",
            default="filter",
            help="Policy that the multi policy uses for servers.",
            deprecated_opts=[_old("compute_scheduler_driver")],
        ),
        cfg.StrOpt(
            "volume_scheduler_driver",
            help="Scheduling policy for volumes: filter, chance, simple, zone, vsa, VsaSchedulerLeastUsedHost, "
            "VsaSchedulerMostAvailCapacity, or a custom class. Default: scheduler_driver if it supports volumes, "
            "otherwise filter.",
            deprecated_opts=[_old("volume_scheduler_driver")],
        ),
        cfg.FloatOpt(
            "caching_period_s", default=60.0, min=0, help="Seconds between host state refreshes in the caching policy."
        ),
        cfg.ListOpt(
            "least_cost_functions",
            default=["compute_fill_first_cost_fn"],
            help="Cost functions of the least_cost policy: built-in names, package.module:function or "
            "/path/of/a/file.py:function. A function may be listed twice.",
            deprecated_opts=[_old("least_cost_functions")],
        ),
        cfg.FloatOpt(
            "compute_fill_first_cost_fn_weight",
            default=-1.0,
            help="Weight of the fill-first cost function. -1 spreads servers; 1 fills one host at a time.",
            deprecated_opts=[_old("compute_fill_first_cost_fn_weight")],
        ),
        cfg.FloatOpt(
            "noop_cost_fn_weight",
            default=1.0,
            help="Weight of the no-op cost function, which is equal for all hosts.",
            deprecated_opts=[_old("noop_cost_fn_weight")],
        ),
        cfg.FloatOpt(
            "retry_host_cost_fn_weight",
            default=1.0,
            help="Weight of the cost of a host that has already failed this request.",
            deprecated_opts=[_old("retry_host_cost_fn_weight")],
        ),
        cfg.IntOpt("max_cores", default=16, min=1, help="Maximum vCPUs in use per host, for the simple policy."),
        cfg.IntOpt(
            "max_gigabytes", default=10000, min=1, help="Maximum GB of volumes per host, for the simple policy."
        ),
        cfg.IntOpt(
            "max_networks", default=1000, min=1, help="Has no effect, because networks are not assigned to hosts."
        ),
        cfg.ListOpt(
            "enabled_filters",
            default=[
                "ComputeFilter",
                "AvailabilityZoneFilter",
                "ComputeCapabilitiesFilter",
                "ImagePropertiesFilter",
                "TraitsFilter",
                "CoreFilter",
                "RamFilter",
                "DiskFilter",
                "CustomResourcesFilter",
                "DifferentHostFilter",
                "SameHostFilter",
                "ServerGroupAntiAffinityFilter",
                "ServerGroupAffinityFilter",
            ],
            help="Filters to apply, in order: filter names or custom classes (package.module:Class or "
            "/path/of/a/file.py:Class).",
            **_of("enabled_filters", _old("scheduler_default_filters")),
        ),
        cfg.ListOpt(
            "available_filters",
            default=[],
            help="Class paths of custom filters that enabled_filters can refer to by class name.",
            **_of("available_filters", _old("scheduler_available_filters")),
        ),
        cfg.ListOpt(
            "weight_classes",
            default=["all"],
            help="Weighers to use: built-in names, all (every built-in weigher), or custom classes "
            "(package.module:Class or /path/of/a/file.py:Class).",
            **_of("weight_classes", _old("scheduler_weight_classes")),
        ),
        _multiplier("ram", 1.0, "Weight of free memory. Negative values pack servers onto fewer hosts."),
        _multiplier("cpu", 1.0, "Weight of free vCPUs. Negative values pack servers onto fewer hosts."),
        _multiplier("disk", 1.0, "Weight of free disk. Negative values pack servers onto fewer hosts."),
        _multiplier(
            "io_ops", -1.0, "Weight of a host's active builds and migrations. Positive values prefer busy hosts."
        ),
        _multiplier("pci", 1.0, "Weight for reserving hosts with PCI devices for servers that request them.", min=0),
        _multiplier("num_instances", 0.0, "Weight of a host's number of servers. Positive values pack servers."),
        _multiplier(
            "hypervisor_version", 1.0, "Weight of the hypervisor version. Negative values prefer older versions."
        ),
        _multiplier("image_props", 0.0, "Weight of servers on a host whose images have the same properties."),
        _multiplier("build_failure", 1_000_000.0, "Penalty for hosts with recent build failures."),
        _multiplier("cross_cell_move", 1_000_000.0, "Has no effect, because a migration never leaves its cell."),
        _multiplier("soft_affinity", 1000.0, "Weight of the soft-affinity group policy.", min=0),
        _multiplier("soft_anti_affinity", 1000.0, "Weight of the soft-anti-affinity group policy.", min=0),
        cfg.ListOpt(
            "image_props_weight_setting",
            default=[],
            help="Image properties that ImagePropertiesWeigher compares, as name=weight. If empty, all properties have "
            "weight 1.",
            **_of("image_props_weight_setting"),
        ),
        cfg.IntOpt(
            "host_subset_size",
            default=1,
            min=1,
            help="Number of top-ranked hosts from which one is chosen at random.",
            **_of("host_subset_size", _old("scheduler_host_subset_size")),
        ),
        cfg.BoolOpt(
            "shuffle_best_same_weighed_hosts",
            default=True,
            help="Shuffle equally weighted hosts, so that several controllers do not all pick the same one.",
            **_of("shuffle_best_same_weighed_hosts"),
        ),
        cfg.IntOpt(
            "max_attempts",
            default=3,
            min=1,
            help="Maximum hosts to try before a server build ends in ERROR.",
            deprecated_opts=[_old("scheduler_max_attempts")],
        ),
        cfg.FloatOpt("cpu_allocation_ratio", default=4.0, min=0, help="Overcommit ratio of vCPUs to host CPUs."),
        cfg.FloatOpt("ram_allocation_ratio", default=1.0, min=0, help="Overcommit ratio for memory."),
        cfg.FloatOpt("disk_allocation_ratio", default=1.0, min=0, help="Overcommit ratio for disk space."),
        cfg.IntOpt(
            "max_io_ops_per_host",
            default=8,
            min=0,
            help="IoOpsFilter: exclude hosts that are building at least this many servers.",
            **_of("max_io_ops_per_host"),
        ),
        cfg.IntOpt(
            "max_instances_per_host",
            default=50,
            min=1,
            help="NumInstancesFilter: exclude hosts that have at least this many servers.",
            **_of("max_instances_per_host"),
        ),
        cfg.ListOpt(
            "isolated_images",
            default=[],
            help="IsolatedHostsFilter: IDs of images that run only on isolated hosts.",
            **_of("isolated_images", _old("isolated_images")),
        ),
        cfg.ListOpt(
            "isolated_hosts",
            default=[],
            help="IsolatedHostsFilter: hosts reserved for isolated images.",
            **_of("isolated_hosts", _old("isolated_hosts")),
        ),
        cfg.BoolOpt(
            "restrict_isolated_hosts_to_isolated_images",
            default=True,
            help="IsolatedHostsFilter: allow only isolated images on isolated hosts.",
            **_of("restrict_isolated_hosts_to_isolated_images"),
        ),
        cfg.StrOpt(
            "aggregate_image_properties_isolation_namespace",
            default="",
            help="AggregateImagePropertiesIsolation: check only properties with this prefix. If empty, all properties "
            "are checked.",
            **_of("aggregate_image_properties_isolation_namespace"),
        ),
        cfg.StrOpt(
            "aggregate_image_properties_isolation_separator",
            default=".",
            help="AggregateImagePropertiesIsolation: separator between the namespace prefix and the property name.",
            **_of("aggregate_image_properties_isolation_separator"),
        ),
        cfg.ListOpt(
            "metrics_weight_setting",
            default=[],
            help="Host metrics to weigh, as name=weight. cpu.percent, cpu.user.percent, cpu.kernel.percent, "
            "cpu.idle.percent and cpu.iowait.percent range from 0 to 1. network.incoming.bytes.rate and "
            "network.outgoing.bytes.rate are per second. MetricsFilter requires hosts to report every configured "
            "metric.",
            deprecated_opts=[_old("weight_setting", "metrics")],
        ),
        cfg.FloatOpt(
            "metrics_weight_multiplier",
            default=1.0,
            help="Weight of the sum of the metrics in metrics_weight_setting.",
            deprecated_opts=[_old("weight_multiplier", "metrics")],
        ),
        cfg.BoolOpt(
            "metrics_required",
            default=True,
            help="Raise an error if a host does not report a configured metric. If false, the host gets the weight "
            "metrics_weight_of_unavailable.",
            deprecated_opts=[_old("required", "metrics")],
        ),
        cfg.FloatOpt(
            "metrics_weight_of_unavailable",
            default=-10000.0,
            help="Weight of a host that does not report a configured metric.",
            deprecated_opts=[_old("weight_of_unavailable", "metrics")],
        ),
        cfg.StrOpt(
            "default_availability_zone",
            default="nova",
            help="Availability zone of hosts that are not assigned one by an aggregate.",
        ),
        cfg.FloatOpt("gathering_s", default=8.0, help="Seconds that the controller waits for hosts after startup."),
    ],
    group="scheduler",
)
