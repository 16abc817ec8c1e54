"""Splits the lists of nova0.conf that are written with spaces, line breaks, quotes or brackets."""

from __future__ import annotations

import ipaddress
import re

# The items of these options never contain spaces or quotes. They are named here by section, because a file is parsed
# before its options are declared. Every other list keeps the syntax of oslo.config.
WORD_LISTS = {
    "DEFAULT": ("custom_resources", "exposed_port_ranges", "guest_allowed_endpoints", "traits"),
    "api": ("enabled_apis", "enabled_ssl_apis", "own_ports", "wsgi_filters"),
    "aws": ("apis", "s3_domains"),
    "baremetal": ("ignored_storage_controllers",),
    "console": ("allowed_origins",),
    "image": ("download_hosts", "download_networks", "download_ports"),
    "libvirt": ("cpu_models",),
    "mesh": ("interfaces", "join"),
    "scheduler": ("available_filters", "enabled_filters", "isolated_hosts", "isolated_images", "weight_classes"),
}


def split(lines: list[str]) -> list[str]:
    """Return the items in the stripped lines of a list, without comments, quotes and enclosing brackets."""
    uncommented = (re.split(r"(?:^|\s)[#;]", line)[0] for line in lines)
    text = " ".join(" ".join(line.removeprefix("- ").removesuffix("\\") for line in uncommented).split())
    if _is_bracketed(unquoted := text.strip("\"'")):
        text = unquoted[1:-1]
    if "#" in text or re.search(r"(?:^|[ ,])\* [^,]", text):  # Splitting "* .example.org" would allow every host.
        return [item.strip() for item in text.split(",")]
    # A space next to "=" or a single ":" belongs to its item, as in "CUSTOM_GPU: 2".
    items = re.split(r"""[,;"'\u2018-\u201e\uff0c]|(?<!=)(?<![^:]:) (?!=|:[^:])""", text)
    return [item.strip() for item in items if item.strip()]


def _is_bracketed(text: str) -> bool:
    """Return whether brackets enclose the whole list, and not an IPv6 address or a part of a wildcard pattern."""
    if not (text.startswith("[") and text.endswith("]")) or "]" in text[1:-1].partition("[")[0]:
        return False
    try:
        ipaddress.IPv6Address(text[1:-1])
    except ValueError:
        return True
    return False


def seems_misread(value: str) -> bool:
    """Return whether a list that only commas separate seems to be written in another syntax."""
    for item in map(str.strip, value.split(",")):
        is_quoted = item != item.strip("\"'\u201c\u201d")
        has_two_pairs = re.search(r"[\s;][^\s;:=]+[:=]", item)
        has_two_names = re.search(r"[\s;]", item) and not re.search("[:=]", item)
        if "\n" in item or is_quoted or has_two_pairs or has_two_names:
            return True
    return _is_bracketed(value.strip())
