"""Schemathesis against an ephemeral cloud, by that cloud's own OpenAPI document. A program: it prints what it found,
ends with one line of JSON, and with status 1 after a finding.

Each operation, at the lowest and the highest microversion, gets requests that fit its schemas and requests that do not,
as administrator and as member. Most have real ids in place of those that were made up. The cloud is reset now and
then, and whenever what was done to it is in the way.
"""

import argparse
import gc
import json
import random
import re
import sys
import time
from collections import Counter
from functools import partial

import hypothesis
import requests
import schemathesis
from hypothesis import strategies as st
from openapi_objects import NotMade, Objects
from schemathesis import GenerationMode
from schemathesis.core.failures import FailureGroup
from schemathesis.specs.openapi import checks

from nova0.testing import CloudError, EphemeralCloud

CHECKS = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]
VERSION = "OpenStack-API-Version"
LEFT_OUT = "/nova0/v1/testing/"  # which would order faults
ADMIN, MEMBER = range(2)
REAL_SHARE = 0.85  # of requests
RESET_AFTER = 40  # operations


class Run:
    def __init__(self, cloud: EphemeralCloud) -> None:
        self.cloud = cloud
        self.statuses: Counter[int] = Counter()
        self.asked: set[str] = set()
        self.reached: set[str] = set()  # with a success
        self.findings: dict[str, str] = {}
        self.resets = 0
        self._log_in()

    def _log_in(self) -> None:
        self.users = []
        for name in ("nova0-admin", "nova0"):
            auth, session = self.cloud.settings(name)["auth"], requests.Session()
            session.trust_env = False
            user = {"name": auth["username"], "domain": {"id": "default"}, "password": auth["password"]}
            scope = {"project": {"name": auth["project_name"], "domain": {"id": "default"}}}
            body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}}
            answer = session.post(f"{self.cloud.url}/identity/v3/auth/tokens", json=body)
            session.headers["X-Auth-Token"], token = answer.headers["X-Subject-Token"], answer.json()["token"]
            own = {"me": token["user"]["id"], "mine": token["project"]["id"]}
            admin = self.users[0][0] if self.users else session
            self.users.append((session, Objects(self.cloud.url, session, admin, own)))

    def operations(self, only: str, *, twins: bool) -> list:
        """Those of the newest microversions and of the lowest. `twins`: also where both are described alike."""
        found = {}
        for query in ("", "?compute=2.1&placement=1.0"):
            document = self.users[0][0].get(f"{self.cloud.url}/nova0/v1/openapi.json{query}").text
            document = json.loads(re.sub('"x-(format|pattern)"', r'"\1"', document))  # it can read them
            for result in schemathesis.openapi.from_dict(document).get_all_operations():
                one = result.ok()
                described = json.dumps(one.definition.raw)
                if LEFT_OUT not in one.path and re.search(only, one.label):
                    found.setdefault((one.label, described if twins else described.replace(version_of(one), "")), one)
        return list(found.values())

    def reset(self) -> None:
        self.resets += 1
        self.read_log()
        try:
            self.cloud.reset()
        except CloudError:  # its administrator is locked out
            self.cloud.stop()
            self.cloud.start()
            self._log_in()
        self._forget()

    def read_log(self) -> None:
        """What went wrong behind an answer, as in an operation."""
        log = (self.cloud.folder / "log").read_text(errors="replace")
        for trace in re.findall(r"Traceback \(most.*\n(?: .*\n)+.*", log):
            self._found(f"in the log: {trace.splitlines()[-1][:60]}", trace[-1500:])

    def attack(self, operation, examples: int, seed: int) -> None:
        chance = random.Random(f"{seed} {operation.label}")
        for number, case in enumerate(cases(operation, examples, chance.getrandbits(32))):
            is_real = not number or chance.random() < REAL_SHARE
            for user in (ADMIN, MEMBER):
                if user == MEMBER and number and operation.definition.raw["x-roles"] == ["admin"]:
                    continue  # one 403 is enough
                if not is_real:
                    self._ask(case, user)
                elif self._ask_of_real(case, user) == 400:  # one bad field hides what the others would do
                    for part in self._made(partial(in_parts, case, chance=chance, most=examples + 1), user):
                        self._ask_of_real(part, user)

    def _ask_of_real(self, case, user: int) -> int:
        """What is looked at or deleted is put there first, where a PUT does that. What was written is read."""
        case = self._made(partial(with_ids, case), user)
        siblings = case.operation.schema.raw_schema["paths"][case.path]

        def ask_sibling(method: str, who: int) -> None:
            sibling = case.operation.schema[case.path][method].Case(path_parameters=case.path_parameters)
            self._ask(sibling, who, counts=False)

        if case.method in ("GET", "DELETE") and "requestBody" not in siblings.get("put", ["requestBody"]):
            ask_sibling("PUT", ADMIN)
        status = self._ask(case, user)
        if status < 300 and case.method != "GET":
            if "get" in siblings:
                ask_sibling("GET", user)
            if case.method == "DELETE" or case.path.endswith(("/action", "/file", "/stage")):  # it is gone, or busy
                self._forget()
        return status

    def _made(self, make, user: int):
        try:
            return make(self.users[user][1])
        except NotMade:
            self.reset()
            return make(self.users[user][1])

    def _forget(self) -> None:
        for _, objects in self.users:
            objects.forget()

    def _ask(self, case, user: int, *, counts: bool = True) -> int:
        session, operation = self.users[user][0], case.operation
        headers = {"X-Auth-Token": session.headers["X-Auth-Token"]}
        if version := version_of(operation):
            headers[VERSION] = version
        if case.path.endswith("/auth/tokens") and case.method == "GET":
            headers["X-Subject-Token"] = headers["X-Auth-Token"]
        query = {"follow": "false"} if case.path.endswith("/events") else {}  # else its answer has no end
        case = changed(case, query={**(case.query or {}), **query})
        name = f"{operation.label} {version}".strip()
        asked = f"as {('admin', 'member')[user]}: {case.path_parameters!a:.300} {case.query!a:.500} {case.body!a:.1500}"
        try:
            answer = case.call(self.cloud.url, session, headers, timeout=60, allow_redirects=False)
        except requests.RequestException as error:
            self._found(f"{name}: no answer", f"{asked}\n{error}")
            return 599
        status = answer.status_code
        if counts:
            self.statuses[status] += 1
            self.asked.add(name)
            self.reached |= {name} if status < 400 else set()
        try:
            case.validate_response(answer, checks=CHECKS)
        except FailureGroup as failed:
            reasons = "; ".join(f"{one.title}: {one.message[:400]}" for one in failed.exceptions)
            self._found(f"{name}: {status}", f"{asked}\n{reasons}\n{answer.content[:400]!r}")
        if status >= 500 and status not in (501, 503):
            self._found(f"{name}: {status}", f"{asked}\n{answer.content[:400]!r}")
        if status == 401 and not session.get(f"{self.cloud.url}/identity/v3/auth/projects").ok:
            self.reset()
        return status

    def _found(self, what: str, more: str) -> None:
        if what not in self.findings:
            self.findings[what] = more
            print(f"FINDING {what}\n{more}\n", flush=True)


def teach() -> None:
    """nova0's formats, and its content types."""
    addresses = st.ip_addresses(network="10.9.0.0/24") | st.ip_addresses()
    formats = {
        "name": st.text(st.characters(categories="LMNPS"), min_size=1),
        "ip": addresses.map(str),
        "cidr": st.builds("{}/{}".format, addresses, st.integers(0, 32)),
        "mac": st.binary(min_size=6, max_size=6).map(lambda octets: octets.hex(":")),
    }
    for name, strategy in formats.items():
        schemathesis.openapi.format(name, strategy)
    schemathesis.serializer.alias([f"application/openstack-images-v2.{n}-json-patch" for n in "01"], "application/json")


def changed(case, **parts):
    """Without its headers: of those the document has only token and microversion."""
    kept = {name: getattr(case, name) for name in ("path_parameters", "query", "body", "media_type")}
    return case.operation.Case(**kept | parts)


def with_ids(case, objects: Objects):
    ids = {name: objects.in_path(case.path, name) or value for name, value in (case.path_parameters or {}).items()}
    body = objects.in_body(case.body)
    if "key" in ids and isinstance(body, dict) and isinstance(pairs := body.get("meta", body), dict):
        pairs = {ids["key"]: next(iter(pairs.values()), "")}  # the body must name the path's key
        body = {"meta": pairs} if "meta" in body else pairs
    return changed(case, path_parameters=ids, body=body, query=objects.in_body(case.query))


def in_parts(case, objects: Objects, chance: random.Random, most: int) -> list:
    """Requests with one of its fields or parameters each, the fields beside those that are known to make an object."""
    parts = [{"query": {name: value}} for name, value in (case.query or {}).items() if len(case.query) > 1]
    if isinstance(case.body, dict) and case.body:
        good = objects.good_body(case.path) if case.method == "POST" else {}
        envelope = next((name for name, value in (good or case.body).items() if isinstance(value, dict)), None)
        if len(good) > 1 or not isinstance(case.body.get(envelope), dict):
            parts += [{"body": good | {name: value}} for name, value in case.body.items()]
        else:
            good = good.get(envelope, {})
            parts += [{"body": {envelope: good | {name: value}}} for name, value in case.body[envelope].items()]
    return [changed(case, **part) for part in chance.sample(parts, min(most, len(parts)))]


def version_of(operation) -> str:
    return next(
        (one["schema"]["const"] for one in operation.definition.raw["parameters"] if one["name"] == VERSION), ""
    )


def cases(operation, examples: int, seed: int) -> list:
    """Fewer where there is little to vary, more for the many actions at one path."""
    raw = operation.definition.raw
    content = raw.get("requestBody", {}).get("content", {})
    varies = bool(content) or any(one["in"] == "query" for one in raw["parameters"])
    actions = len(content.get("application/json", {}).get("schema", {}).get("anyOf", "."))
    wanted = {GenerationMode.POSITIVE: examples * actions if varies else 1 + examples // 4}
    if min(raw["responses"]) >= "400":  # it only refuses
        wanted = {GenerationMode.POSITIVE: 1}
    elif varies:
        wanted[GenerationMode.NEGATIVE] = examples * actions // 2
    fixed = {"headers": {VERSION: version_of(operation), "X-Auth-Token": "-"}}
    found = []
    for mode, count in wanted.items():

        @hypothesis.seed(seed)
        @hypothesis.settings(
            max_examples=count, database=None, deadline=None, phases=[hypothesis.Phase.generate],
            suppress_health_check=list(hypothesis.HealthCheck),
        )  # fmt: skip
        @hypothesis.given(operation.as_strategy(mode, **fixed))
        def collect(case):
            found.append(case)

        try:
            collect()
        except hypothesis.errors.Unsatisfiable:
            if mode == GenerationMode.POSITIVE:
                raise
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--examples", type=int, default=2, help="that fit, for each operation in one round")
    parser.add_argument("--seconds", type=float, default=0, help="further rounds until it has run so long")
    parser.add_argument("--only", default="", help="a regular expression for 'METHOD /path'")
    words, began = parser.parse_args(), time.monotonic()
    teach()
    with EphemeralCloud() as cloud:
        run = Run(cloud)
        operations, order, done = run.operations(words.only, twins=bool(words.seconds)), random.Random(words.seed), 0
        gc.freeze()
        gc.set_threshold(50_000)
        while done < len(operations) or time.monotonic() - began < words.seconds:
            if done % len(operations) == 0:
                order.shuffle(operations)
                seed = order.getrandbits(32)
            run.attack(operations[done % len(operations)], words.examples, seed)
            done += 1
            if done % RESET_AFTER == 0:
                run.reset()
        run.read_log()
    can = {
        f"{one.label} {version_of(one)}".strip() for one in operations if min(one.definition.raw["responses"]) < "400"
    }
    print("never a success:", *sorted(can - run.reached), sep="\n  ")
    total = run.statuses.total()
    figures = {
        "seed": words.seed,
        "seconds": round(time.monotonic() - began),
        "requests": total,
        "share_2xx": round(sum(count for status, count in run.statuses.items() if 200 <= status < 300) / total, 3),
        "operations": len(run.asked),
        "can_succeed": len(can),
        "succeeded": len(run.reached),
        "statuses": dict(sorted(run.statuses.items())),
        "resets": run.resets,
        "findings": len(run.findings),
    }
    print(json.dumps(figures))
    return int(bool(run.findings))


if __name__ == "__main__":
    sys.exit(main())
