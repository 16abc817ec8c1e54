"""Calls vCenter: logs in, reads properties, waits for tasks, and reports failures as DriverError."""

from __future__ import annotations

import http.client
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any
from xml.parsers.expat import ExpatError

import gevent
from gevent.lock import RLock

from nova0.config import CONF
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line

API_VERSION = "vim.version.version11"  # This is the API of vSphere 6.5, which later releases also serve.
TIMEOUT_S = 60.0  # This limits each wait for the network.
MAX_IDLE_S = 20  # pyvmomi does not repeat a call on a connection that the server has closed meanwhile.
TASK_TIMEOUT_S = 600.0
LOGIN_PAUSE_S = 300.0  # vCenter locks an account after a few rejected logins in quick succession.

Properties = dict[str, Any]  # The keys are property paths, and "ref" for the managed object itself.


class Session:
    """One login. Reading an attribute of a managed object would bypass its renewal, so use `read` instead."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.content: Any = None  # This is the ServiceContent, which names vCenter's managers.
        self._stub: Any = None
        self._login_lock = RLock()
        self._logins = 0
        self._next_login_at = 0.0

    def open(self) -> None:
        from pyVmomi import SoapStubAdapter, vim

        options = CONF.vmware
        with self.step("loading [vmware] ca_file"):
            self._tls = ssl.create_default_context(cafile=options.ca_file)
        if options.insecure and not options.ca_file:
            self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._address = options.host_ip, options.host_port
        with self.step("connecting to vCenter"):
            self._stub = SoapStubAdapter(
                *self._address,
                version=API_VERSION,
                sslContext=self._tls,
                httpConnectionTimeout=TIMEOUT_S,
                connectionPoolTimeout=MAX_IDLE_S,
            )
            self._service = vim.ServiceInstance("ServiceInstance", self._stub)
            self.content = self._service.RetrieveContent()
            self._log_in()

    def close(self) -> None:
        if self._logins:
            with suppress(DriverError), self.step("logging out"):
                self.content.sessionManager.Logout()
            self._stub.DropConnections()

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Raise a failure of vCenter, the network or a local file as a DriverError that names the step."""
        from pyVmomi import vim, vmodl

        try:
            yield
            return
        except vim.fault.InvalidLogin:
            reason = "vCenter rejected the login: check [vmware] host_username and host_password"
        except vmodl.MethodFault as fault:  # The other fields of a fault are not meant for tenants.
            reason = f"vCenter reported {fault._wsdlName}" + (f": {fault.msg}" if fault.msg else "")
        except ssl.SSLCertVerificationError as error:
            reason = f"vCenter's certificate is not trusted ({error.verify_message}): check [vmware] ca_file"
        except (ConnectionError, TimeoutError, ssl.SSLEOFError) as error:
            reason = f"vCenter is unreachable ({error}): check [vmware] host_ip and host_port"
        except (http.client.HTTPException, ExpatError) as error:
            reason = f"vCenter sent an unexpected response ({error!s:.200}): check that it is running"
        except (OSError, Failure) as error:
            reason = str(error)
        raise DriverError(one_line(f"{self.host}: {name} failed: {reason}")) from None

    def call(self, method: Callable[..., Any], **arguments: Any) -> Any:
        """Call a method of a managed object, and log in again if the session has expired."""
        from pyVmomi import vim

        logins = self._logins
        try:
            return method(**arguments)
        except vim.fault.NotAuthenticated:
            with self._login_lock:
                if logins == self._logins:
                    self._log_in()
            return method(**arguments)

    def run(
        self, method: Callable[..., Any], *, while_waiting: Callable[[], None] | None = None, **arguments: Any
    ) -> Any:
        """Start a task, and return its result or raise its fault.

        A task with `while_waiting` has no time limit. If that function raises an error, the task is cancelled.
        """
        from pyVmomi import vmodl

        task, pause_s, deadline = self.call(method, **arguments), 0.01, time.monotonic() + TASK_TIMEOUT_S
        paths = ("info.state", "info.error", "info.result")
        while (info := self.read(task, *paths))["info.state"] not in ("success", "error"):
            try:
                if while_waiting:
                    while_waiting()
                elif time.monotonic() > deadline:
                    raise Failure(f"task {task._moId} did not end within {TASK_TIMEOUT_S:.0f} s: check it in vCenter")
            except Exception:
                with suppress(vmodl.MethodFault):  # Some tasks cannot be cancelled.
                    self.call(task.CancelTask)
                raise
            gevent.sleep(pause_s)
            pause_s = min(2 * pause_s, CONF.vmware.task_poll_interval)
        if info["info.state"] == "error":
            raise info["info.error"]
        return info["info.result"]

    def read(self, ref: Any, *paths: str) -> Properties:
        """Return properties of one managed object. An unset property is None."""
        if not (found := self.collect(ref, (), type(ref), *paths)):
            raise Failure(f"vCenter returned no properties of {ref._moId}: try again")
        return found[0]

    def collect(self, start: Any, route: Sequence[tuple[type, str]], kind: type, *paths: str) -> list[Properties]:
        """Return properties of the objects of one kind that are reached by following a route of properties."""
        from pyVmomi import vmodl

        query, onward = vmodl.query.PropertyCollector, list[Any]()
        for owner, path in reversed(route):
            onward = [query.TraversalSpec(type=owner, path=path, skip=False, selectSet=onward)]
        spec = query.FilterSpec(
            objectSet=[query.ObjectSpec(obj=start, skip=bool(route), selectSet=onward)],
            propSet=[query.PropertySpec(type=kind, pathSet=list(paths))],
        )
        if not (objects := self.call(self._retrieve, spec=spec)):  # A session that has timed out gives no fault here.
            self._renew()
            objects = self.call(self._retrieve, spec=spec)
        return [
            dict.fromkeys(paths) | {one.name: one.val for one in found.propSet} | {"ref": found.obj}
            for found in objects
        ]

    def https(self) -> tuple[http.client.HTTPSConnection, dict[str, str]]:
        """Return a new connection for a file transfer, and the headers that authenticate it."""
        self._renew()  # An upload cannot be repeated after its body has been sent.
        connection = http.client.HTTPSConnection(*self._address, timeout=TIMEOUT_S, context=self._tls)
        return connection, {"Cookie": self._stub.cookie.partition(";")[0]}

    def _renew(self) -> None:
        """Log in again if the session has expired. CurrentTime is the cheapest call that needs a session."""
        self.call(self._service.CurrentTime)

    def _retrieve(self, spec: Any) -> list[Any]:
        from pyVmomi import vmodl

        collector, objects = self.content.propertyCollector, []
        page = collector.RetrievePropertiesEx([spec], vmodl.query.PropertyCollector.RetrieveOptions())
        while page:
            objects += page.objects
            page = collector.ContinueRetrievePropertiesEx(page.token) if page.token else None
        for found in objects:
            for missing in found.missingSet:  # vCenter also reports an expired session in this way.
                raise missing.fault
        return objects

    def _log_in(self) -> None:
        from pyVmomi import vim

        if time.monotonic() < self._next_login_at:
            raise vim.fault.InvalidLogin()
        try:
            self.content.sessionManager.Login(CONF.vmware.host_username, CONF.vmware.host_password)
        except vim.fault.InvalidLogin:
            self._next_login_at = time.monotonic() + LOGIN_PAUSE_S
            raise
        self._logins += 1


class Failure(Exception):
    """A reason why a step cannot be done. `Session.step` adds the names of the host and the step."""
