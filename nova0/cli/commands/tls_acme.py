"""Obtain a trusted certificate for the API, and renew it automatically.

The CA is Let's Encrypt unless you give --directory. It must reach port 80 of each name, unless you give --dns-hook.
Clients of the cloud's public address still get the certificate of the cloud's own CA. Each successful run replaces all
earlier settings. See docs/how-to/trusted-certificate.md.

Example:
    $ sudo nova0 tls acme cloud.example.org --agree-tos
    public URL  https://192.168.1.10:8774
    ACME names  cloud.example.org
    ACME URLs   https://cloud.example.org:8774
"""

from __future__ import annotations

import argparse
import os
import re
from typing import Any

from nova0.cli import number
from nova0.cli.failure import Failure
from nova0.cli.output import Result

_SETTINGS = "names agree_tos email directory ca_file eab_key_id eab_key_file http_port dns_hook hook_timeout force"

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help="DNS name; a wildcard needs --dns-hook")
    add("--agree-tos", action="store_true", help="accept the CA's terms of service")
    add("--email", metavar="ADDRESS", help="contact address for the CA")
    add("--directory", metavar="URL", help="ACME directory of the CA (default: Let's Encrypt)")
    add("--ca-file", metavar="FILE", help="root certificate that verifies the directory's server")
    add("--eab-key-id", metavar="ID", help="key ID of an external account binding")
    add("--eab-key-file", metavar="FILE", help="file that contains the binding's HMAC key")
    kind = parser.add_mutually_exclusive_group().add_argument
    kind("--http-port", type=number.whole(1, 65535), metavar="N", help="port to which port 80 is forwarded")
    kind("--dns-hook", metavar="PROGRAM", help="use DNS-01, and run PROGRAM present|cleanup RECORD VALUE")
    add("--hook-timeout", type=number.whole(1, 1800), metavar="SECONDS", help="limit for each run (default: 300)")
    add("--force", action="store_true", help="accept a name that the cloud's own certificate also has")
    add("--off", action="store_true", help="stop using and renewing the ACME certificate")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import tls

    if args.off and any(getattr(args, name) for name in _SETTINGS.split()):
        raise Failure("--off cannot be combined with names or settings", code=2)
    return tls.call(args, "configure", settings=None if args.off else _settings(args), force=args.force)


def _settings(args: argparse.Namespace) -> dict[str, Any]:
    from nova0.cli import credential_files
    from nova0.objects.acme import LETS_ENCRYPT, MAX_NAMES

    names = list(dict.fromkeys(name.lower().removesuffix(".") for name in args.names))
    if not 1 <= len(names) <= MAX_NAMES:
        raise Failure(f"give 1 to {MAX_NAMES} names, or --off", code=2)
    for name in names:
        if len(name) > 253 or not re.fullmatch(r"(\*\.)?([a-z0-9][a-z0-9-]{0,62}\.)*[a-z][a-z0-9-]{0,62}", name):
            raise Failure(f"{name!r} is not a DNS name: give an ASCII name such as cloud.example.org", code=2)
        if name.startswith("*") and not args.dns_hook:
            raise Failure(f"the wildcard {name} needs --dns-hook", code=2)
    if args.directory is not None and not re.fullmatch(r"https://[^\s@]+", args.directory):
        raise Failure("--directory must be an https:// URL without a password", code=2)
    if bool(args.eab_key_id) != bool(args.eab_key_file):
        raise Failure("give --eab-key-id and --eab-key-file together", code=2)
    if args.hook_timeout and not args.dns_hook:
        raise Failure("--hook-timeout needs --dns-hook", code=2)
    key = args.eab_key_file and credential_files.secret(args.eab_key_file, "HMAC key").strip().rstrip("=")
    if args.eab_key_file and (not re.fullmatch("[A-Za-z0-9_+/-]{2,1024}", key) or len(key) % 4 == 1):
        raise Failure(f"--eab-key-file: {args.eab_key_file} must contain only the HMAC key, in base64url", code=2)
    settings = {
        "names": names,
        "directory": args.directory or LETS_ENCRYPT,
        "agrees_to_terms": args.agree_tos,
        "email": args.email,
        "ca_pem": args.ca_file and credential_files.certificates(args.ca_file),
        "eab_key_id": args.eab_key_id,
        "eab_key": key,
        "http_port": args.http_port,
        "dns_hook": args.dns_hook and os.path.abspath(args.dns_hook),
        "hook_timeout_s": args.hook_timeout,
    }
    return {name: value for name, value in settings.items() if value}
