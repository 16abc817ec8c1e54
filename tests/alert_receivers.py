"""A webhook listener and an SMTP server on loopback, and a way to make the alerts of real processes come sooner."""

import email
import email.policy
import json
import os
import subprocess
import sys
from contextlib import contextmanager

from tests.ports import free_port
from tests.waiting import wait_until

# It runs as a process, so that it works with and without gevent's patches. The file `status` sets its answer.
_WEBHOOK = """
import http.server, json, pathlib, ssl, sys, time
folder = pathlib.Path(sys.argv[2])
class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        while (status := (folder / "status").read_text()) in ("hang", ""):
            time.sleep(0.05)
        status, _, word = status.partition(" ")
        status, reply = status if word in body else "200", (folder / "body").read_bytes()
        if len(json.loads(body or "{}").get("message", "").encode()) > 4096:  # This is the default limit of ntfy.
            status = "400"
        with (folder / "requests").open("a") as file:
            seen = {"method": self.command, "path": self.path, "headers": dict(self.headers), "body": body}
            file.write(json.dumps(seen | {"status": int(status)}) + "\\n")
        self.send_response(int(status))
        self.send_header("Location", "/elsewhere")
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)
    do_GET = do_POST = do_PUT = answer
server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
if sys.argv[3:]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[3], pathlib.Path(sys.argv[3]).with_name("key.pem"))
    server.socket = context.wrap_socket(server.socket, server_side=True)
print("ready", flush=True)
server.serve_forever()
"""
_SMTP = """
import sys, time
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox
class Handler(Mailbox):
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("gone@"):
            with open(sys.argv[2] + "/refusals", "a") as file:
                file.write("x")
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"
Controller(Handler(sys.argv[2] + "/mail"), hostname="127.0.0.1", port=int(sys.argv[1]), ready_timeout=60).start()
print("ready", flush=True)
time.sleep(86400)
"""
_OVERRIDES = """
import importlib.abc, importlib.util, sys
class Finder(importlib.abc.MetaPathFinder):
    def find_spec(self, name, path, target=None):
        if (code := WANTED.pop(name, None)) is None:
            return None
        spec = importlib.util.find_spec(name)
        load = spec.loader.exec_module
        spec.loader.exec_module = lambda module: (load(module), exec(code, vars(module)))
        return spec
sys.meta_path.insert(0, Finder())
"""
SOONER = {
    "nova0.alerting.alerter": "POLL_INTERVAL_S, FIRST_RETRY_S, MAX_RETRY_S = 0.5, 0.2, 1.0",
    "nova0.alerting.tracker": "SETTLE_S, MAX_WAIT_S = 2.0, 3.0",
    "nova0.controller.alerts.service": "FAILING_AFTER_S = 1.0",
    "nova0.controller.health.machines": "BOOT_GRACE_S = 10.0",
    "nova0.system.tasks": "FAILING_AFTER_S = 1.0",
    "nova0.agents.replica": "ReplicaAgent.watch_controller._every = 0.5",
}


def overriding(folder, code_by_module):
    """Return the variables with which a process runs some code in each of these modules, right after its import."""
    (folder / "overrides").mkdir()
    (folder / "overrides/sitecustomize.py").write_text(f"WANTED = {code_by_module!r}{_OVERRIDES}")
    inherited = os.environ.get("PYTHONPATH")  # scripts/mutants selects its copy of the code with it.
    return {"PYTHONPATH": os.pathsep.join(filter(None, [str(folder / "overrides"), inherited]))}


class Webhook:
    def __init__(self, folder, port):
        self.folder, self.address = folder, f"127.0.0.1:{port}"
        self.url = f"http://{self.address}/hook/s3cretpath?token=s3cretquery"

    def answer(self, status):
        (self.folder / "status").write_text(str(status))

    def refuse(self, word, status):
        """Answer with this status only if a request contains the word."""
        self.answer(f"{status} {word}")

    def requests(self):
        lines = (self.folder / "requests").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines]

    def messages(self):
        """Return the messages that it has accepted."""
        return [json.loads(one["body"]) for one in self.requests() if one["body"] and one["status"] == 200]

    def wait_for(self, count, timeout_s=60):
        wait_until(lambda: len(self.messages()) >= count, self.requests, timeout_s)
        return self.messages()[count - 1]


class Smtp:
    def __init__(self, folder, port):
        self.folder = folder
        self.url = f"mailto://127.0.0.1:{port}?from=cloud@example.org&to=owner@example.org"

    def refusals(self):
        """Return how often it has refused an address that begins with gone@."""
        return path.stat().st_size if (path := self.folder / "refusals").exists() else 0

    def messages(self):
        paths = sorted((self.folder / "mail/new").iterdir(), key=lambda path: path.stat().st_mtime_ns)
        return [email.message_from_bytes(path.read_bytes(), policy=email.policy.default) for path in paths]


@contextmanager
def _serving(code, folder, inside, *arguments):
    folder.mkdir()
    command = [*inside, sys.executable, "-c", code, str(port := free_port()), str(folder), *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout.readline() == b"ready\n"
            yield port
        finally:
            process.kill()


@contextmanager
def webhook(folder, inside=(), certificate=None):
    with _serving(_WEBHOOK, folder, inside, *filter(None, [certificate])) as port:
        (folder / "requests").touch()
        (folder / "body").write_text("{}")
        (made := Webhook(folder, port)).answer(200)
        yield made


@contextmanager
def smtp(folder, inside=()):
    with _serving(_SMTP, folder, inside) as port:
        yield Smtp(folder, port)
