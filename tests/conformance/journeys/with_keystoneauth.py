"""Each of keystoneauth's plug-ins that needs no identity provider, OAuth or client certificate, loaded by its name."""

import base64
import os
import time
import unittest

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from keystoneauth1 import adapter, exceptions, loading, session
from keystoneauth1.identity import v3

URL = os.environ["OS_AUTH_URL"]
PASSWORD = "not-a-secret-1"
PROJECT = {"project_name": "demo", "project_domain_name": "Default"}
USER = {"username": "guest", "user_domain_name": "Default"}
ADMIN = {"username": "admin", "user_domain_id": "default", "password": os.environ["OS_PASSWORD"]}


def login(plugin, **options):
    return session.Session(loading.get_plugin_loader(plugin).load_from_options(**{"auth_url": URL} | options))


def identity(logged_in):
    return adapter.Adapter(logged_in, service_type="identity", version="3", interface="public")


class Journey(unittest.TestCase):
    def setUp(self):
        self.admin = identity(login("password", **ADMIN, project_name="admin", project_domain_id="default"))
        self.user = self.admin.post("/users", json={"user": {"name": "guest", "password": PASSWORD}}).json()["user"][
            "id"
        ]
        self.addCleanup(self.admin.delete, f"/users/{self.user}")
        self.project = self.admin.get("/projects?name=demo").json()["projects"][0]["id"]
        member = self.admin.get("/roles?name=member").json()["roles"][0]["id"]
        self.admin.put(f"/projects/{self.project}/users/{self.user}/roles/{member}")
        self.guest = login("v3password", **USER, password=PASSWORD, **PROJECT)

    def works(self, logged_in):
        self.assertEqual(logged_in.get_project_id(), self.project)
        compute = adapter.Adapter(logged_in, service_type="compute", interface="public")
        self.assertEqual(compute.get("/servers", microversion="2.60").json(), {"servers": []})

    def passcode(self):
        seed = os.urandom(20)
        credential = {"type": "totp", "user_id": self.user, "blob": base64.b32encode(seed).decode()}
        self.admin.post("/credentials", json={"credential": credential})
        return TOTP(seed, 6, SHA1(), 30).generate(time.time()).decode()

    def needs_both(self):
        options = {"multi_factor_auth_enabled": True, "multi_factor_auth_rules": [["password", "totp"]]}
        self.admin.patch(f"/users/{self.user}", json={"user": {"options": options}})

    def test_password(self):
        self.works(self.guest)
        for url in (URL, URL.removesuffix("/v3")):
            self.works(login("password", auth_url=url, user_id=self.user, password=PASSWORD, project_id=self.project))

    def test_a_wrong_password(self):
        self.assertRaises(exceptions.Unauthorized, login("password", **USER, password="wrong").get_token)

    def test_token(self):
        unscoped = login("password", **USER, password=PASSWORD).get_token()
        for plugin in ("token", "v3token"):
            self.works(login(plugin, token=unscoped, **PROJECT))

    def test_the_scope_of_the_system(self):
        system = login("v3password", **ADMIN, system_scope="all")
        self.assertTrue(system.auth.get_access(system).system_scoped)
        self.assertTrue(identity(system).get("/services").json()["services"])

    def test_application_credential(self):
        wanted = {"application_credential": {"name": "app"}}
        made = identity(self.guest).post(f"/users/{self.user}/application_credentials", json=wanted).json()
        secret = {"application_credential_secret": made["application_credential"]["secret"]}
        self.works(
            login("v3applicationcredential", application_credential_id=made["application_credential"]["id"], **secret)
        )
        self.works(login("v3applicationcredential", application_credential_name="app", **USER, **secret))

    def test_trust(self):
        trust = {"trustor_user_id": self.user, "trustee_user_id": self.admin.get_user_id(), "project_id": self.project}
        trust |= {"impersonation": True, "roles": [{"name": "member"}]}
        made = identity(self.guest).post("/OS-TRUST/trusts", json={"trust": trust}).json()["trust"]
        trusted = login("v3password", **ADMIN, trust_id=made["id"])
        self.works(trusted)
        self.assertEqual(trusted.get_user_id(), self.user)

    def test_totp(self):
        self.works(login("v3totp", **USER, passcode=self.passcode(), **PROJECT))

    def test_multifactor(self):
        self.needs_both()
        both = {"auth_methods": ["v3password", "v3totp"], "password": PASSWORD, "passcode": self.passcode()}
        self.works(login("v3multifactor", **USER, **both, **PROJECT))

    def test_receipt(self):
        self.needs_both()
        with self.assertRaises(exceptions.MissingAuthMethods) as half:
            self.guest.get_token()
        rest = login("v3totp", **USER, passcode=self.passcode(), **PROJECT)
        rest.auth.add_method(v3.ReceiptMethod(receipt=half.exception.receipt))
        self.works(rest)

    def test_admin_token(self):
        endpoint = self.guest.get_endpoint(service_type="compute", interface="public")
        plugin = loading.get_plugin_loader("admin_token").load_from_options(
            endpoint=endpoint, token=self.guest.get_token()
        )
        self.assertTrue(
            adapter.Adapter(session.Session(plugin), service_type="compute").get("/flavors").json()["flavors"]
        )

    def test_a_revoked_token_is_replaced(self):
        first = self.guest.get_token()
        self.admin.delete("/auth/tokens", headers={"X-Subject-Token": first})
        self.works(self.guest)
        self.assertNotEqual(self.guest.get_token(), first)

    def test_every_service_tells_its_versions(self):
        services = self.guest.get_all_version_data()["nova0"]["public"]
        for service in ("compute", "identity", "image", "network", "placement"):
            self.assertIn("CURRENT", [version["status"] for version in services[service]], service)
