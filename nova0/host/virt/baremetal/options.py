"""Declares the options of the bare-metal drivers."""

from __future__ import annotations

from oslo_config import cfg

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
        cfg.IntOpt("power_poll_interval_s", default=30, min=1, help="Seconds between reads of a node's power state."),
    ],
    group="baremetal",
)
