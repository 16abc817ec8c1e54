"""Logs in with a cloud.conf and makes requests as Gophercloud does, which accepts only some statuses of success."""

import configparser
import json
import re

from cell_tree import ok
from served import Http

from tests.waiting import wait_until

STATUSES = {"GET": (200,), "POST": (201, 202), "PUT": (200,), "DELETE": (202, 204)}
PREFIXES = {
    "compute": "",
    "block-storage": "",
    "network": "v2.0/",
    "load-balancer": "v2.0/lbaas/",
    "key-manager": "v1/",
}


def parse(text):
    """Return the sections of a cloud.conf. The values that nova0 writes have the same syntax in gcfg and in JSON."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(text)
    return {name: {key: json.loads(value) for key, value in parser[name].items()} for name in parser.sections()}


class Service:
    def __init__(self, http, name, url):
        self.http, self.name, self.root, self.url = http, name, url, f"{url}/{PREFIXES[name]}"

    def __call__(self, method, path, *statuses, version=None, **body):
        """Return the value that the response wraps."""
        name = self.name.replace("block-storage", "volume")
        headers = {"Accept": "application/json"} | ({"OpenStack-API-Version": f"{name} {version}"} if version else {})
        found = ok(
            self.http(method, self.url + path, json=body or None, headers=headers), *statuses or STATUSES[method]
        )
        return found and next(value for key, value in found.items() if not key.endswith("_links"))

    def versions(self):
        found = ok(self.http.get(re.sub("v[0-9.].*", "", f"{self.root}/")), 200, 300)["versions"]
        return found["values"] if isinstance(found, dict) else found

    def wait(self, path, **wanted):
        wait_until(lambda: wanted.items() <= self("GET", path).items(), lambda: self("GET", path))
        return self("GET", path)

    def remove(self, path, query=""):
        self("DELETE", path + query)
        wait_until(lambda: self.http.get(self.url + path).status_code == 404, f"{path} is gone")


class Cluster:
    """The clients of a Kubernetes cluster, which know nothing but the file."""

    def __init__(self, text, directory):
        self.conf = parse(text)
        settings = self.conf["Global"]
        (ca := directory / "ca.pem").write_text(settings["cafilecontents"])
        self.http, self.region = Http("", ca=str(ca)), settings["region"]
        credential = {key: settings[f"application-credential-{key}"] for key in ("id", "secret")}
        identity = {"methods": ["application_credential"], "application_credential": credential}
        answer = self.http.post(f"{settings['auth-url']}/auth/tokens", {"auth": {"identity": identity}})
        self.token, self.http.token = ok(answer, 201)["token"], answer.headers["X-Subject-Token"]
        self.compute, self.storage, self.network, self.lbaas, self.secrets = map(self._service, PREFIXES)

    def _service(self, name):
        [endpoints] = (one["endpoints"] for one in self.token["catalog"] if one["type"] == name)
        [url] = (one["url"] for one in endpoints if (one["interface"], one["region"]) == ("public", self.region))
        return Service(self.http, name, url)
