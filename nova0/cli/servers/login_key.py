"""Chooses the key pair of a new server, so that the user can log in from this machine."""

from __future__ import annotations

import hashlib

from nova0.cli import terminal
from nova0.cli.cloud import seed, ssh_key
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.machine.person import caller


def default(cloud: Cloud) -> str | None:
    """Return the name of this machine's key in the cloud, after creating and uploading the key if necessary.

    A key that the user uploaded as `nova0` takes precedence. If the key cannot be set up, this prints a warning.
    """
    listed = cloud.get("compute", "/os-keypairs")["keypairs"]
    pairs = {entry["keypair"]["name"]: entry["keypair"]["public_key"].split() for entry in listed}
    fallback = seed.KEY if seed.KEY in pairs else None
    if cloud.state_path is None or (fallback and pairs[fallback][2:] != [ssh_key.COMMENT]):
        return fallback
    try:
        person = caller()
        public = ssh_key.ensure_for_client(ssh_key.path_of(person, cloud.state_path), person)
        for name in sorted(pairs, key=lambda name: name != seed.KEY):
            if pairs[name][:2] == public.split()[:2]:
                return str(name)
        name = f"{seed.KEY}-{hashlib.sha256(public.encode()).hexdigest()[:8]}" if fallback else seed.KEY
        try:
            cloud.post("compute", "/os-keypairs", {"keypair": {"name": name, "public_key": public, "type": "ssh"}})
        except Failure as failure:  # Another launch may have uploaded the same key concurrently.
            now = (entry["keypair"] for entry in cloud.get("compute", "/os-keypairs")["keypairs"])
            if not any((one["name"], one["public_key"]) == (name, public) for one in now):
                raise failure
        return name
    except (Failure, OSError) as error:
        reason = error.message if isinstance(error, Failure) else str(error)
        terminal.complain(f"the server does not get this machine's SSH key: {reason}")
        return fallback
