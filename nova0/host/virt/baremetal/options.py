"""Declares the options of the bare-metal drivers."""

from __future__ import annotations

from oslo_config import cfg, types

from nova0.config import declare

declare(
    [
        cfg.IPOpt(
            "http_address",
            version=4,
            help="Address of this host from which BMCs and nodes download images. Default: the host's mesh address.",
        ),
        cfg.PortOpt("http_port", default=8779, help="TCP port for those downloads. It is open only during a job."),
        cfg.IntOpt(
            "deploy_timeout_s",
            default=1500,
            min=1,
            max=1700,
            help="Seconds that a node may take to boot the deploy ramdisk and write an image.",
        ),
        cfg.IntOpt("wipe_timeout_s", default=172800, min=1, help="Seconds until an unfinished wipe fails."),
        cfg.IntOpt(
            "ramdisk_timeout_s",
            default=900,
            min=1,
            help="Seconds that the redfish driver waits for the first or the next message from its ramdisk.",
        ),
        cfg.IntOpt(
            "power_timeout_s",
            default=45,
            min=1,
            help="Seconds that a node may take to power on or off.",
        ),
        cfg.BoolOpt(
            "compare_wipe_with_bmc",
            default=True,
            help="Quarantine a node of the redfish driver if its BMC lists more disks than the wipe has erased.",
        ),
        cfg.ListOpt(
            "ignored_storage_controllers",
            item_type=types.String(regex="^[0-9a-f]{4}:[0-9a-f]{4}$"),
            default=[],
            help="PCI IDs, such as 8086:2826, of storage controllers that have no disks, so a wipe needs no driver.",
        ),
        cfg.IntOpt("power_poll_interval_s", default=30, min=1, help="Seconds between reads of a node's power state."),
    ],
    group="baremetal",
)
