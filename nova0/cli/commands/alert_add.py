"""Add a destination that is notified when a health issue begins and when it ends.

An http or https URL gets a JSON POST, unless it belongs to Discord, Google Chat or ntfy.sh. Any other URL is one of
Apprise, such as mailtos://, ntfy://, gotify://, matrixs://, tgram:// or slack://. The URL is a secret and is never
shown again. See docs/how-to/alerts.md.

Example:
    $ nova0 alert add ntfys://ntfy.example.org/lab
    added the destination ntfys: `nova0 alert test ntfys` sends a test message
    $ nova0 alert add --heartbeat - < ping-url.txt
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result

JSON = True
DEFAULT_HEARTBEAT_S = 60
MAX_INPUT_BYTES = 1 << 16


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", metavar="URL", help="the URL, or - to read it from standard input")
    parser.add_argument("--name", help="name of the destination (default: from the URL's scheme)")
    parser.add_argument(
        "--heartbeat",
        action="store_true",
        help="send no alerts, but request the URL regularly while the controller works",
    )
    parser.add_argument(
        "--every",
        type=number.duration,
        metavar="DURATION",
        help=f"interval of the heartbeat, from 10s to 1d; it implies --heartbeat (default: {DEFAULT_HEARTBEAT_S}s)",
    )
    parser.add_argument("--reminders", choices=("on", "off"), help="repeat the open issues once a day (default: on)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    admin = alerts.administrator(args)
    values = {
        "url": _read_url() if args.url == "-" else args.url,
        "name": args.name,
        "heartbeat_s": args.every or (DEFAULT_HEARTBEAT_S if args.heartbeat else None),
        "reminders": args.reminders and args.reminders == "on",
    }
    body = {"alert_destination": {key: value for key, value in values.items() if value is not None}}
    added = admin.ask("POST", "nova0", alerts.PATH, json=body, within_s=alerts.TIMEOUT_S).json()["alert_destination"]
    test = "requests it now" if added["heartbeat_s"] else "sends a test message"
    return Result(added, f"added the destination {added['name']}: `nova0 alert test {added['name']}` {test}")


def _read_url() -> str:
    import getpass
    import sys

    from nova0.cli.failure import Failure
    from nova0.system import user_text

    if sys.stdin.isatty():
        return getpass.getpass("URL (not shown): ")
    try:
        with open(sys.stdin.fileno(), "rb", closefd=False) as stream:
            return user_text.decode(stream.read(MAX_INPUT_BYTES)).checked(with_comments=True).strip()
    except user_text.TextError as error:
        raise Failure(f"standard input: {error}") from None
