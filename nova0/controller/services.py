"""The resources that the service layer works with: the store, shared state, and interfaces that hide the mesh."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import urlsplit

from nova0 import deprecation
from nova0.controller.acme_file import AcmeFile
from nova0.controller.auth.attempts import Attempts
from nova0.controller.auth.policy import Policy
from nova0.controller.auth.tokens import Tokens
from nova0.controller.db.changes.feed import Changes, Feed, Source
from nova0.controller.db.changes.long_poll import LongPoll
from nova0.controller.db.store import Store
from nova0.controller.hosts import privacy
from nova0.controller.hosts.status import Hosts as Hosts
from nova0.controller.hosts.status import HostStatus as HostStatus
from nova0.controller.quota.images import Uploads
from nova0.metrics import Family
from nova0.objects.ceph import ClusterStatus, Inspection, MemberStatus
from nova0.objects.console_log import ConsoleLog
from nova0.objects.diagnostics import Check, Diagnostics, HostLoad
from nova0.objects.host import Exits
from nova0.objects.network.exposed import Transport
from nova0.objects.redundancy import Problem, Redundancy
from nova0.objects.share import Share, ShareSource
from nova0.objects.states import ConsoleKind
from nova0.relay import End

if TYPE_CHECKING:
    from nova0.controller.context import RequestContext
    from nova0.controller.scheduler.request import Request
    from nova0.controller.scheduler.selection import Trace
    from nova0.controller.traces.path import RequestPath


class Guests(Protocol):
    """What only the host of a server can answer at once. Errors are those of mesh.errors/objects.errors."""

    def console_log(self, host: str, instance_uuid: str, most_bytes: int) -> bytes: ...

    def read_log(
        self, host: str, instance_uuid: str, max_bytes: int, lines: int | None, with_times: bool
    ) -> ConsoleLog: ...

    def console_kinds(self, host: str, instance_uuid: str) -> list[ConsoleKind]: ...

    def console(self, host: str, instance_uuid: str, kind: ConsoleKind, project_id: str) -> End:
        """The bytes of a new session, counted for that project."""

    def screenshot(self, host: str, instance_uuid: str, project_id: str) -> bytes: ...

    def diagnostics(self, host: str, instance_uuid: str) -> Diagnostics: ...

    def metrics(self, instance_uuid: str) -> dict[str, Any]:
        """What the controller has gathered of it, as the API shows that. No host is asked."""

    def live_metrics(self, host: str, instance_uuid: str) -> dict[str, Any]:
        """Sample the server on its host, and return the samples of the last minutes in the form of `metrics`."""

    def check_share(self, share: Share) -> str:
        """Return the exact source of a new share, as its host has resolved it."""

    def find_share(self, share: Share, *, create: bool) -> ShareSource:
        """Describe the path of a new share. With `create`, its host makes a missing path a directory."""

    def share_warnings(self, host: str, instance_uuid: str) -> list[str]:
        """Return what the shared directories of a container lack, compared with the host's own."""

    def exits(self, host: str, instance_uuid: str) -> Exits | None:
        """Return the guest's exits, or None if the guest is missing or the host's release does not report them."""

    def ceph_inspect(self, host: str, disk: str, size_bytes: int) -> Inspection: ...

    def ceph_member_status(self, host: str) -> MemberStatus: ...

    def ceph_cluster_status(self, host: str) -> ClusterStatus: ...

    def doctor(self, host: str) -> list[Check]: ...

    def announce_fences(self) -> list[str]:
        """Give the fences to all reachable hosts, and return those that have saved them. This takes up to 3 s."""

    def loads(self, hosts: list[str]) -> dict[str, HostLoad]:
        """Measure these hosts, which takes about a second. A host that does not answer is omitted."""

    def update_metadata(self, *instance_uuids: str) -> None:
        """Push name and properties to the host's metadata service; best effort, in the background."""

    def tunnel(self, host: str, network_id: str, ip: str, port: int, project_id: str) -> End:
        """The bytes of a new connection to a TCP port of a guest, from its own host; counted for that project."""

    def can_listen(self, host: str, protocol: Transport, address: str, port: int) -> bool:
        """Return whether no program uses this port of the host now."""

    def expose(self, host: str, exposed_id: str) -> bool:
        """Have the host listen for an exposed port of the store. False: another program has that port there."""

    def networks_changed(self, network_ids: list[str]) -> None:
        """Tell hosts that carry them (ports, rules, subnets changed); after the commit."""


class Usage(Protocol):
    """The sampled resource usage and its history. `kind` is "servers", "volumes" or "hosts"."""

    def history(self, kind: str, id: str, span: str, host: str = "") -> dict[str, Any]:
        """Return an object's samples as the API shows them. The span "live" samples a server on `host` now."""

    def current(self, kind: str, ids: Collection[str]) -> dict[str, dict[str, Any]]:
        """Return the last sample of each of these objects that is in use."""

    def full_disks(self) -> list[Any]:
        """Return a health issue for each nearly full disk."""

    def server_families(self) -> list[Family]:
        """Return the series of all servers and volumes."""


class Mesh(Protocol):
    """Agents by name, for an administrator. AGENT is a topic, topic@host or node; errors are those of mesh.errors
    (with `kind`, `message`, `data`) and the methods' own."""

    def call(
        self,
        agent: str,
        method: str,
        arguments: dict[str, Any],
        *,
        timeout_s: float,
        request_id: str | None,
        context: dict[str, Any],
    ) -> Any:
        """The result in plain values. Under a request id given at most one execution."""

    def join_token(self, lifetime_s: float) -> str:
        """Create a token with which one machine can join as a host."""

    @property
    def redundancy(self) -> Callable[[], Redundancy]:
        """A function that returns the state of the other controllers and of the standby."""

    @property
    def task_problems(self) -> Callable[[], dict[str, str]]:
        """A function that describes the controller's background tasks that need an administrator."""

    @property
    def api_problem(self) -> Callable[[], Problem | None]:
        """A function that returns why this controller cannot open the ports of the API, or None."""

    @property
    def store_problem(self) -> Callable[[], str]:
        """A function that returns why the controller process cannot write to the database, or ""."""

    def members(self) -> list[dict[str, Any]]:
        """mesh.bus.Member in plain values, this node's first."""

    def links(self) -> list[dict[str, Any]]:
        """{"node", "answer": the links that it has dialled, "error": why there is no answer}, of every node."""

    def surfaces(self, agent: str | None) -> list[dict[str, Any]]:
        """Rows of mesh.calls.describing: of that agent, or of every topic on the mesh."""

    def metrics(self, agent: str | None) -> list[dict[str, Any]]:
        """nova0.metrics.Family in plain values, of that agent's node or this one."""


class Placement(Protocol):
    """What the scheduler would do."""

    def explain(self, request: Request) -> Trace:
        """What every filter leaves and every weigher gives; nothing is placed. Raises NotSupported."""


class Traces(Protocol):
    """The paths of the last requests. Times are of the monotonic clock."""

    def begin(self, request_id: str, project_id: str, traceparent: str, name: str, at: float) -> None: ...

    def end(self, request_id: str, error: str, at: float) -> None: ...

    def resume(self) -> None:
        """The calling greenlet works for the request of `log.request`, which began in another process."""

    def path(self, request_id: str, context: RequestContext) -> RequestPath | None:
        """As that caller may see it. None: it is not kept, or another project's. Hosts are waited for 2 s at most."""


_HOST_HEADER = re.compile(r"([A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?")


class TestCloud(Protocol):
    """The controls that only an ephemeral cloud has."""

    faults: Any  # A testing.faults.Faults, whose module depends on this one.
    follows_host_header: bool  # Its clients use various names and ports, as they do for a container.

    def reset(self) -> None: ...


@dataclass(kw_only=True)
class Services:
    """The state that all requests of a process share. An API worker replaces some fields with proxies."""

    store: Store
    hosts: Hosts
    guests: Guests
    state_dir: Path
    public_url: str  # http://127.0.0.1:8774, as clients reach the API
    own_urls: dict[str, str] = field(default_factory=dict)  # of the APIs that have a port of their own, too
    original: Services | None = None  # `for_host` sets this if it has replaced the URLs.
    disabled_apis: frozenset[str] = frozenset()  # The option enabled_apis omits these.
    region: str = "nova0"
    mesh: Mesh | None = None  # None: no node in this process
    placement: Placement | None = None
    traces: Traces | None = None
    usage: Usage | None = None
    attempts: Attempts = field(default_factory=Attempts)
    uploads: Uploads = field(default_factory=Uploads)
    policy: Policy | None = None
    testing: TestCloud | None = None
    # The monotonic time and the result of the last `nova0 doctor` run on each host.
    doctor_results: dict[str, tuple[float, list[Check]]] = field(default_factory=dict)
    newest_event: tuple[float, int] = (0.0, 0)  # The monotonic time of the last read, and the notification ID it found.

    @cached_property
    def tokens(self) -> Tokens:
        return Tokens(self.store, self.state_dir)

    @cached_property
    def long_poll(self) -> LongPoll:
        return LongPoll(self.store)

    @cached_property
    def changes(self) -> Source:
        return Changes(self.store)

    @cached_property
    def feed(self) -> Source:
        return Feed(self.changes)

    @cached_property
    def acme_file(self) -> AcmeFile:
        return AcmeFile(self.state_dir, self.configured.public_url)

    @property
    def configured(self) -> Services:
        """Return the services with the configured URLs, on which no client has any influence."""
        return self.original or self

    @property
    def extras(self) -> dict[str, Any]:
        """Return the attributes as a mutable mapping. This is deprecated."""
        deprecation.warn("Services.extras", "the attributes of Services")
        _ = self.tokens, self.long_poll, self.feed
        return vars(self)

    def redacted(self, context: RequestContext, message: str) -> str:
        """Return a host's or an operation's error message as the caller may read it. Call it outside a transaction."""
        return self.store.read(lambda: privacy.for_caller(context, message))

    def url(self, path: str) -> str:
        """As clients reach what lies at that path of the common port: /image/v2 may be https://host:9292/v2."""
        api = path[1:].partition("/")[0]
        own = self.own_urls.get(api)
        return own + path[1 + len(api) :] if own else self.public_url.rstrip("/") + path

    def base_urls(self) -> list[str]:
        """Return the configured public URL, followed by a URL for each ACME name that is not a wildcard."""
        url = self.configured.public_url.rstrip("/")
        return [url, *(_with_host(url, name) for name in self.acme_file.names() if self.acme_file.serves(name))]

    def for_host(self, header: str) -> Services:
        """Return the services for a request. URLs follow its Host header only for an ACME name or a test cloud."""
        if self.testing and self.testing.follows_host_header and _HOST_HEADER.fullmatch(header):
            return self._view(f"http://{header}", {})
        found = self.public_url.startswith("https:") and re.fullmatch(r"([^:]+)(:[0-9]{1,5})?", header.lower())
        if not found or not self.acme_file.serves(found[1]):
            return self
        own_urls = {api: _with_host(url, found[1]) for api, url in self.own_urls.items()}
        # A port that is not dedicated to one API is the shared port, or is forwarded to it.
        is_dedicated = any(url.endswith(found[2] or ":443") for url in self.own_urls.values())
        return self._view(_with_host(self.public_url, found[1]) if is_dedicated else f"https://{found[0]}", own_urls)

    def _view(self, public_url: str, own_urls: dict[str, str]) -> Services:
        view = object.__new__(_View)
        view.__dict__, view.original = self.__dict__, self
        view.public_url, view.own_urls = public_url, own_urls
        return view


class _View(Services):
    """Services that have their own URLs, and share all other attributes with the original."""

    __slots__ = ("original", "own_urls", "public_url")


def _with_host(url: str, host: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{host}" + ("" if parts.port in (None, 443) else f":{parts.port}")
