"""Print the web UI's URL and sign-in details.

The user comes from the clouds.yaml entry named by $OS_CLOUD, and defaults to demo. The cloud's owner should use
--admin: that user also manages hosts, alerts and restores, and starts in the project demo with the same SSH key.

If the cloud signs its own certificate, the command also prints the fingerprint to compare with the one in the
browser's warning. With sudo on the controller, it also prints the URLs that have a certificate from `nova0 tls acme`.

Example:
    $ nova0 ui --admin
    http://127.0.0.1:8774/
    user: admin (`nova0 ui --admin --password` prints the password)
    from another machine: ssh -L 8774:127.0.0.1:8774 lab1, then open the same URL
"""

from __future__ import annotations

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--admin", action="store_true", help="show the administrator's sign-in details")
    parser.add_argument("--password", action="store_true", help="also print the password")


def run(args: argparse.Namespace) -> Result:
    import socket
    import sys
    from urllib.parse import urlsplit

    from nova0.cli.cloud.cloud import LOGIN_KEY, Cloud
    from nova0.cli.cluster import tls

    cloud = Cloud.of(args, "nova0-admin" if args.admin else None)
    url = cloud.endpoint("nova0").removesuffix("nova0/v1")
    parts = urlsplit(url)
    facts: dict[str, str | None] = {"url": url, "user": cloud.user_name}
    if args.password:
        facts["password"] = cloud.configured_password()
    if parts.scheme == "https" and cloud.entry.get("cacert"):
        facts["fingerprint"] = _fingerprint(parts.hostname or "", parts.port or 443, cloud.entry["cacert"])

    def print_text() -> None:
        print(url)
        if args.password:
            print(f"user: {facts['user']}\npassword: {facts['password'] or '(your clouds.yaml has none)'}")
        elif LOGIN_KEY in cloud.entry:
            print(f"user: {facts['user']} (sign in with your identity provider)")
        else:
            command = f"nova0 {args.command} {'--admin ' * args.admin}--password"
            print(f"user: {facts['user']} (`{command}` prints the password)")
        if facts.get("fingerprint"):
            print(
                "the browser will show a certificate warning; continue only if the SHA-256 fingerprint "
                f"is\n{facts['fingerprint']}"
            )
            for trusted in tls.acme_urls(args, url):
                print(f"to avoid the warning, open {trusted}/")
        if parts.hostname == "127.0.0.1":
            forwarded = f"{parts.port}:127.0.0.1:{parts.port}"
            print(f"from another machine: ssh -L {forwarded} {socket.gethostname()}, then open the same URL")
        # Scripts search the output of --password for that word, so they do not get another line that contains it.
        if cloud.user_name == "demo" and (sys.stdout.isatty() or not args.password):
            command = f"nova0 {args.command} --admin --password"
            print(f"to manage hosts, alerts and restores too, sign in as admin: `{command}`")

    return Result(facts, print_text)


def _fingerprint(host: str, port: int, ca_file: str) -> str:
    """Of the certificate that is shown there, if the cloud's authority has signed it. Raises Failure."""
    import hashlib
    import ssl

    from nova0.cli.failure import Failure

    try:
        shown = ssl.get_server_certificate((host, port), ca_certs=ca_file, timeout=10)
    except OSError as error:
        raise Failure(f"{host}:{port} did not present a certificate signed by {ca_file}: {error}") from error
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(shown)).hexdigest()
