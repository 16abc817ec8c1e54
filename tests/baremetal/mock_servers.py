"""A Redfish BMC and an Ironic on loopback, with the deviations and failures that real ones are known for."""

import json

from gevent.pywsgi import WSGIServer

SYSTEM = "/redfish/v1/Systems/1"
MANAGER = "/redfish/v1/Managers/1"


class Refusal(Exception):
    """The argument is the HTTP status."""


class JsonServer:
    """`failures` maps "METHOD SUFFIX" to the statuses with which the next matching requests are answered."""

    def __init__(self):
        self.failures = {}
        self.start(0)
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def start(self, port):
        self._server = WSGIServer(("127.0.0.1", port), self._serve, log=None)
        self._server.start()

    def stop(self):
        self._server.stop(0)

    def _serve(self, environ, respond):
        method, path = environ["REQUEST_METHOD"], environ["PATH_INFO"].rstrip("/")
        body = json.loads(environ["wsgi.input"].read() or "null")
        try:
            for key, statuses in self.failures.items():
                if statuses and method == key.split()[0] and path.endswith(key.split()[1]):
                    raise Refusal(statuses.pop(0))
            status, answer = 200, self.answer(method, path, body)
        except Refusal as refusal:
            status, answer = refusal.args[0], {"error": {"code": "Base.1.0.GeneralError", "message": "refused"}}
        respond(f"{status} Status", [("Content-Type", "application/json"), ("Connection", "close")])
        return [json.dumps(answer or {}).encode()]


def _link(path):
    return {"@odata.id": path}


def _collection(paths):
    return {"Name": "Collection", "Members": [_link(path) for path in paths]}


class MockBmc(JsonServer):
    def __init__(self):
        self.quirks, self.manufacturer, self.firmware = set(), "Contoso", "1.0"
        self.power, self.media, self.starts = "Off", {"1": None, "2": None}, []
        self.boot = {"Target": "None", "Enabled": "Disabled", "Mode": "UEFI"}
        self.drives, self.volumes = [], []  # A volume is a list of indexes of drives.
        super().__init__()

    def answer(self, method, path, body):
        if method == "GET":
            if (document := self._documents().get(path)) is None:
                raise Refusal(404)
            return {"@odata.id": path, "Id": path.rpartition("/")[2], "Name": "Resource", **document}
        if method == "PATCH":
            self._set_boot({name.removeprefix("BootSourceOverride"): value for name, value in body["Boot"].items()})
        elif path.endswith("Reset"):
            self._reset(body["ResetType"])
        else:
            slot = path.split("/")[-2]
            if slot == "1" and "first slot refuses" in self.quirks:
                raise Refusal(400)
            self.media[slot] = body["Image"] if path.endswith("Insert") else None

    def _set_boot(self, given):
        if (
            ("needs all fields" in self.quirks and len(given) < 3)
            or ("no Continuous" in self.quirks and given.get("Enabled") == "Continuous")
            or ("read-only mode" in self.quirks and "Mode" in given)
        ):
            raise Refusal(400)
        self.boot |= ({"Mode": "Legacy"} if "resets the mode" in self.quirks else {}) | given

    def _reset(self, kind):
        self.power = "On" if kind == "On" else "Off"
        if kind == "On":
            target = self.boot["Target"] if self.boot["Enabled"] != "Disabled" else "default"
            can_boot = self.boot["Mode"] == "UEFI" and (target != "Cd" or any(self.media.values()))
            self.starts.append(target if can_boot else "nothing")
            if self.boot["Enabled"] == "Once":
                self.boot |= {"Target": "None", "Enabled": "Disabled"}
        if "refuses what it has done" in self.quirks:
            raise Refusal(400)

    def _documents(self):
        storage, media = f"{SYSTEM}/Storage/1", f"{SYSTEM}/VirtualMedia"
        drives = {f"{storage}/Drives/{index}": drive for index, drive in enumerate(self.drives)}
        volumes = {
            f"{storage}/Volumes/{number}": {"Links": {"Drives": [_link(f"{storage}/Drives/{one}") for one in members]}}
            for number, members in enumerate(self.volumes)
        }
        slots = {}
        for slot, image in self.media.items():
            actions = {f"#VirtualMedia.{one}Media": {"target": f"{media}/{slot}/{one}"} for one in ("Insert", "Eject")}
            slots[f"{media}/{slot}"] = {
                "MediaTypes": ["CD"],
                "Image": image,
                "Inserted": bool(image),
                "Actions": actions,
            }
        system = {
            "UUID": "5d3b9f0e-0000-4000-8000-000000000001",
            "Manufacturer": self.manufacturer,
            "PowerState": self.power,
            "Boot": {f"BootSourceOverride{name}": value for name, value in self.boot.items()},
            "Actions": {"#ComputerSystem.Reset": {"target": f"{SYSTEM}/Reset"}},
            "Links": {"ManagedBy": [_link(MANAGER)]},
            "VirtualMedia": _link(media),
            "Storage": _link(f"{SYSTEM}/Storage"),
        }
        return {
            "/redfish/v1": {"RedfishVersion": "1.6.0", "Systems": _link("/redfish/v1/Systems")},
            SYSTEM: system,
            MANAGER: {"ManagerType": "BMC", "FirmwareVersion": self.firmware},
            media: _collection(slots),
            f"{SYSTEM}/Storage": _collection([storage]),
            storage: {"Drives": [_link(path) for path in drives], "Volumes": _link(f"{storage}/Volumes")},
            f"{storage}/Volumes": _collection(volumes),
            **slots,
            **drives,
            **volumes,
        }


class MockIronic(JsonServer):
    """One deployed node. Its cleaning ends after `cleaning_reads` reads."""

    def __init__(self):
        self.state, self.power, self.cleanings, self.cleaning_reads = "active", "power on", 0, 3
        self.loses_next_answer = False
        super().__init__()

    def answer(self, method, path, body):
        if path.endswith("/states/power"):
            self.power = body["target"]
        elif path.endswith("/states/provision"):
            if (self.state, body["target"]) != ("active", "deleted"):
                raise Refusal(400)
            self.state, self.cleanings = "cleaning", self.cleanings + 1
            if self.loses_next_answer:
                raise Refusal(504)
        elif method == "GET" and self.state == "cleaning":
            self.cleaning_reads -= 1
            self.state = "cleaning" if self.cleaning_reads > 0 else "available"
        server = "server" if self.state == "active" else None
        return {
            "uuid": "5d3b9f0e-0000-4000-8000-000000000001",
            "provision_state": self.state,
            "power_state": self.power,
            "maintenance": False,
            "instance_uuid": server,
            "last_error": None,
            "extra": {"nova0_server": server},
            "properties": {},
        }
