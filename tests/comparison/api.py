"""Records the OpenAPI document, and the responses to valid and invalid requests for each of its operations."""

import http.client
import json
import re
from functools import cache

from tests.api.hostile import sample
from tests.contract import declared, lab

MISSING = "00000000-0000-4000-8000-000000000000"
# These operations wait, stream, describe this machine or depend on all earlier requests.
SKIPPED = re.compile(r"/nova0/v1/(events|tunnel|exec|openapi|page|metrics|traces|usage)|doctor|^/mesh|console|/load$")
LIST_QUERIES = ("limit=1", "limit=-1", f"marker={MISSING}", "name=missing", "fields=name", "unknown=1")


class Recorder:
    """Sends requests to a cloud in which one project has a resource of each kind."""

    def __init__(self, cloud):
        member = cloud.tenant()
        self._ids = {kind: member.need(kind) for kind in declared.OWNED if kind != "notes"}
        self._project, self._connection = member.project_id, http.client.HTTPConnection("127.0.0.1", cloud.port)
        users = {"member": member, "reader": cloud.tenant("reader", member), "stranger": cloud.tenant()}
        self._tokens = {name: user.token for name, user in (users | {"admin": cloud.admin}).items()} | {"nobody": ""}
        self.document = cloud.admin.call("GET", "/nova0/v1/openapi.json")
        self._first_id = cache(self._first_id)
        self.responses = {}

    def send(self, user, method, path, headers, body=None):
        headers = headers | {"X-Auth-Token": self._tokens[user], "Content-Type": "application/json"}
        try:
            self._connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = self._connection.getresponse()
        except ConnectionError:  # The server closes a connection after some refusals.
            self._connection.close()
            self._connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = self._connection.getresponse()
        data = response.read()
        is_json = data and "json" in response.getheader("Content-Type", "")
        return response.status, json.loads(data) if is_json else data.decode(errors="replace")[:2000]

    def record(self, method, template, operation):
        headers = {one["name"]: one["schema"]["const"] for one in operation["parameters"] if one["in"] == "header"}
        path, missing = self._path(template), re.sub(r"\{\w+\}", MISSING, template)

        def note(label, user, path=path, body=None):
            self.responses[f"{method} {template} as {user}: {label}"] = self.send(user, method, path, headers, body)

        content = operation.get("requestBody", {}).get("content", {})
        schema = content.get("application/json", {}).get("schema")
        body = sample(schema) if schema else None
        for user in ("nobody", "stranger", "reader"):
            note("valid", user, body=body)
        if path != missing:
            note("unknown ID", "admin", missing, body)
        if method == "GET":
            note("valid", "admin")
            names = [one["name"] for one in operation["parameters"] if one["in"] == "query"]
            for query in (*LIST_QUERIES * bool(names), *(f"{name}=x" for name in names)):
                note(f"?{query}", "member", f"{path}?{query}")
        elif schema:
            user = "admin" if operation["x-roles"] == ["admin"] else "member"
            for label, invalid in _invalid_bodies(schema, body):
                note(label, user, body=invalid)
        note("valid", "member", body=body)

    def record_unknown_paths(self):
        """Record the refusals of the features that nova0 lacks, and the error bodies of every API."""
        mounts = {"/".join(path.split("/")[:3]) for path in self.document["paths"] if re.match(r"/[a-z-]+/v", path)}
        names = "unknown os-baremetal-nodes pools zones/x/tasks/xfr policies cache octavia/amphorae orders vpn groups"
        for path in (f"{mount}/{name}" for mount in sorted({*mounts, "/v2.1", "/placement"}) for name in names.split()):
            for user in ("admin", "nobody"):
                self.responses[f"POST {path} as {user}"] = self.send(user, "POST", path, {}, {})

    def _path(self, template):
        while found := re.search(r"/\{(\w+)\}", template):
            id = self._project if found[1] == "project_id" else self._first_id(template[: found.start()])
            template = f"{template[: found.start()]}/{id}{template[found.end() :]}"
        return template

    def _first_id(self, collection):
        for kind, id in self._ids.items():
            if getattr(declared.example(kind), "path", "") == collection:
                return id
        _, body = (0, "") if SKIPPED.search(collection) else self.send("member", "GET", collection, {})
        lists = [one for one in body.values() if isinstance(one, list) and one] if isinstance(body, dict) else []
        items = [one for one in (lists[0] if lists else ()) if isinstance(one, dict) and "id" in one]
        return min(items, key=lambda one: str(one.get("name")))["id"] if items else MISSING


def _invalid_bodies(schema, valid, depth=2):
    """Yield bodies in which one attribute has a wrong type, or which have an unknown attribute."""
    yield "a list", [[]]
    if isinstance(valid, dict) and depth:
        yield "an unknown attribute", valid | {"unknown": [[]]}
        for name, inner in schema.get("properties", {}).items():
            for label, value in _invalid_bodies(inner, sample(inner), depth - 1):
                yield f"{name}: {label}", valid | {name: value}


def record(folder):
    with lab.running(folder, PYTHONPATH="") as cloud:
        recorder = Recorder(cloud)
        paths = recorder.document["paths"]
        recorder.record_unknown_paths()
        for method in ("get", "head", "post", "put", "patch", "delete"):
            for path in sorted(paths, reverse=True):  # A resource is deleted after its parts.
                if method in paths[path] and not SKIPPED.search(path):
                    recorder.record(method.upper(), path, paths[path][method])
    operations = {f"OpenAPI {method} {path}": one for path in paths for method, one in paths[path].items()}
    return recorder.responses | operations | {"OpenAPI components": recorder.document["components"]}
