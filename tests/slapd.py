"""Runs a real OpenLDAP server on loopback, with ldaps and StartTLS. `scripts/test` unpacks its package."""

import subprocess
import sys
from base64 import b64encode
from pathlib import Path

import ldap3
import pytest

from nova0.controller import tls
from tests.ports import free_port
from tests.waiting import wait_until

ROOT = Path(sys.prefix, "slapd")
BASE = "dc=example,dc=org"
PEOPLE, GROUPS, ADMIN, READER = (f"{rdn},{BASE}" for rdn in ("ou=people", "ou=groups", "cn=admin", "cn=reader"))
PASSWORD, READER_PASSWORD = "directory-password", "reader-secret"
# Like Active Directory, this server accepts a DN with an empty password, and limits a search that is not paged.
_CONFIGURATION = """
include {root}/etc/ldap/schema/core.schema
include {root}/etc/ldap/schema/cosine.schema
include {root}/etc/ldap/schema/inetorgperson.schema
include {root}/etc/ldap/schema/nis.schema
modulepath {root}/usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
loglevel 0
allow bind_anon_dn
sizelimit size=500 size.prtotal=unlimited
{options}
database mdb
suffix {base}
rootdn cn=admin,{base}
rootpw {password}
directory {directory}
maxsize 1073741824
dbnosync
index objectClass,entryUUID,uid,member,uniqueMember,memberUid eq
overlay ppolicy
"""


def user_dn(name):
    return f"uid={ldap3.utils.dn.escape_rdn(name)},{PEOPLE}"


def group_dn(name):
    return f"cn={name},{GROUPS}"


def user(name, dn=None, **more):
    usual = {"objectClass": ["inetOrgPerson", "shadowAccount"], "userPassword": PASSWORD}
    return dn or user_dn(name), usual | dict.fromkeys(("uid", "cn", "sn"), name) | more


def group(name, *members, attribute="member"):
    kind = {"member": "groupOfNames", "uniqueMember": "groupOfUniqueNames", "memberUid": "posixGroup"}[attribute]
    posix = {"gidNumber": "1000"} if attribute == "memberUid" else {}
    return group_dn(name), {"objectClass": kind, "cn": name, attribute: list(members)} | posix


def school(count):
    """Return so many users. Each is in `everyone`, in a course of 25, and through that course in `students`."""
    users = [user(f"s{number}", mail=f"s{number}@example.org") for number in range(count)]
    dns = [dn for dn, _ in users]
    courses = [group(f"course{start}", *dns[start : start + 25]) for start in range(0, count, 25)]
    return [*users, *courses, group("everyone", *dns), group("students", *(dn for dn, _ in courses))]


def _ldif(dn, attributes):
    lists = {key: [values] if isinstance(values, str) else values for key, values in ({"dn": dn} | attributes).items()}
    return "".join(f"{key}:: {b64encode(one.encode()).decode()}\n" for key, values in lists.items() for one in values)


class Slapd:
    """A context manager. By default, the directory has the users ann and bob, and ann is in the group staff."""

    def __init__(self, directory, entries=None, options="", has_tls=True):
        if not ROOT.exists():
            pytest.skip("no slapd: scripts/test unpacks it")
        directory.mkdir(parents=True, exist_ok=True)
        files = tls.ensure(directory / "tls", ["127.0.0.1"])
        self.ca_file, self.password_file = files.ca, directory / "password"
        self.password_file.write_text(f"{READER_PASSWORD}\n")
        self.url, self.ldaps_url = (f"{scheme}://127.0.0.1:{free_port()}" for scheme in ("ldap", "ldaps"))
        libraries = next(ROOT.glob("usr/lib/*/libslapi*")).parent
        self._program = ["env", f"LD_LIBRARY_PATH={libraries}", ROOT / "usr/sbin/slapd"]
        self._file = directory / "slapd.conf"
        if has_tls:
            options += f"\nTLSCertificateFile {files.certificate}\nTLSCertificateKeyFile {files.key}"
        self._file.write_text(
            _CONFIGURATION.format(root=ROOT, options=options, base=BASE, password=PASSWORD, directory=directory)
        )
        entries = [
            (BASE, {"objectClass": "domain", "dc": "example"}),
            (PEOPLE, {"objectClass": "organizationalUnit", "ou": "people"}),
            (GROUPS, {"objectClass": "organizationalUnit", "ou": "groups"}),
            (READER, {"objectClass": "person", "cn": "reader", "sn": "reader", "userPassword": READER_PASSWORD}),
            *(entries or (user("ann"), user("bob"), group("staff", user_dn("ann")))),
        ]
        text = "\n".join(_ldif(*one) for one in entries)
        subprocess.run([*self._program, "-T", "add", "-q", "-f", self._file], input=text, text=True, check=True)

    def __enter__(self):
        urls = f"{self.url} {self.ldaps_url}"
        self.process = subprocess.Popen([*self._program, "-d", "0", "-f", self._file, "-h", urls])
        self.admin = wait_until(self._connect, "slapd listens")
        return self

    def __exit__(self, *error):
        self.admin.strategy.close()
        self.process.kill()
        self.process.wait()

    def _connect(self):
        assert self.process.poll() is None, "slapd has exited"
        server = ldap3.Server(self.url, get_info=ldap3.NONE)
        if server.check_availability():
            return ldap3.Connection(server, ADMIN, PASSWORD, auto_bind=True, raise_exceptions=True, check_names=False)

    def add(self, *entries):
        for dn, attributes in entries:
            self.admin.add(dn, attributes=attributes)

    def replace(self, dn, **attributes):
        self.admin.modify(dn, {key: (ldap3.MODIFY_REPLACE, values) for key, values in attributes.items()})

    def settings(self, **changes):
        """Return the body of the request that adds this directory."""
        usual = {"urls": [self.url], "base_dn": BASE, "bind_dn": READER, "password": READER_PASSWORD}
        return {"ldap": usual | {"ca_certificate": self.ca_file.read_text()} | changes}

    def options(self):
        """Return the options of `nova0 ldap add` for this directory."""
        files = f"--password-file {self.password_file} --ca-file {self.ca_file}"
        return f"--url {self.url} --base-dn {BASE} --bind-dn {READER} {files}"


def login(name, domain, password=PASSWORD):
    """Return the body of the request for a token."""
    proof = {"user": {"name": name, "domain": {"name": domain}, "password": password}}
    return {"auth": {"identity": {"methods": ["password"], "password": proof}}}
