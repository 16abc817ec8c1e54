"""Add a cloud to your clouds.yaml, using the output of `nova0 client`.

Afterwards, `nova0 ps`, `openstack --os-cloud nova0 ...` and other clients work on this machine. The machine does not
need to be a cluster member.

Example:
    $ nova0 client add <<< eNpVzr0KwjAUBeB3...
    added the cloud nova0 (https://10.0.0.11:8774) to /home/me/.config/openstack/clouds.yaml: try `nova0 ps`
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--name", default="nova0", metavar="NAME", help="name of the clouds.yaml entry (default: nova0)"
    )


def run(args: argparse.Namespace) -> int:
    import shlex

    from nova0.cli.cloud import client_entry, clouds, ssh_key
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.machine.person import caller
    from nova0.cli.output import Result

    entry, person = client_entry.read(), caller()
    path = clouds.path_of(person, settings.state_path(args))
    if entry.ssh_key:
        ssh_key.check(entry.ssh_key)
    client_entry.put(entry, args.name, path, person)
    cloud = Cloud(clouds.entries_of(path)[args.name], args.name)
    if entry.ssh_key:
        own = ssh_key.path_of(person, settings.state_path(args))
        ssh_key.store_shared(ssh_key.shared_path(own, cloud.entry["auth"]["auth_url"]), entry.ssh_key, person)
    how = "`nova0 ps`" if args.name == "nova0" else f"`OS_CLOUD={shlex.quote(args.name)} nova0 ps`"
    Result(
        {"name": args.name, "url": entry.url, "path": path},
        f"added the cloud {args.name} ({entry.url}) to {path}: try {how}",
    ).show(args.json)  # The entry stays even if the sign-in fails.
    cloud.sign_in()
    return 0
