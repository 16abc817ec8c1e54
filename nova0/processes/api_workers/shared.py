"""What the controller keeps for all its API workers, and the stand-ins by which a worker reaches it: the mesh, the
scheduler, traces, failed log-ins, uploads under way, held requests."""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, cast

import gevent
from gevent.event import AsyncResult, Event

from nova0.controller.auth.attempts import LONGEST_WAIT_S, Attempt, TooMany, Wait
from nova0.controller.db.backends.factory import Location
from nova0.controller.db.changes.batch import Batch
from nova0.controller.db.changes.feed import Source
from nova0.controller.db.changes.long_poll import LongPoll
from nova0.controller.db.store import Store, Topic
from nova0.controller.hosts.liveness import unknown_status
from nova0.controller.image import catalogue
from nova0.controller.quota.images import Uploads
from nova0.controller.services import HostStatus, Services
from nova0.mesh.errors import MeshError
from nova0.processes import api_ports
from nova0.processes.api_workers.channel import Channel
from nova0.relay import End
from nova0.system.threads import Mailbox, OnLoop

SOCKET = "run/api-workers.sock"  # below state_path: where external workers call
HOSTS_S = 0.1  # so long a worker believes what it knows of hosts' liveness
CHANGES_S = 0.05  # so long it gathers what it has changed
_handles = itertools.count()


@dataclass(frozen=True, kw_only=True)
class Settings:
    """Of one worker, as the controller has them: a file of options may have changed since it started."""

    number: int = 0
    count: int
    store: Location
    state_dir: Path
    public_url: str
    places: list[api_ports.Place]
    epoch: int = 0  # With failover, the store checks this epoch in every commit.


class ForWorker:
    """In the controller: what one worker calls, and what it holds here until `release`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._tunnels: dict[int, End] = {}
        self._attempts: dict[int, tuple[gevent.Greenlet, AsyncResult]] = {}
        self._uploading: Counter[str] = Counter()
        self._answering: set[str] = set()  # ids of requests whose traces have begun

    def service(self, name: str, method: str, /, *args: Any, **options: Any) -> Any:
        if name == "guests" and self._services.traces:
            self._services.traces.resume()
        found = getattr(self._services, name)
        return getattr(found, method)(*args, **options)

    def begin_trace(self, request_id: str, *args: Any) -> None:
        self._answering.add(request_id)
        self.service("traces", "begin", request_id, *args)

    def end_trace(self, request_id: str, error: str, at: float) -> None:
        self._answering.discard(request_id)
        self.service("traces", "end", request_id, error, at)

    def upload(self, project_id: str, size: int) -> int:
        self._uploading[project_id] += size
        return int(self.service("uploads", "add", project_id, size))

    def open_tunnel(self, handle: int, method: str, *args: Any) -> None:
        self._tunnels[handle] = getattr(self._services.guests, method)(*args)

    def in_tunnel(self, handle: int, method: str, *args: Any) -> bytes:
        if handle not in self._tunnels:
            raise ConnectionError("the tunnel is closed")
        return bytes(getattr(self._tunnels[handle], method)(*args) or b"")

    def close_tunnel(self, handle: int, why: str | None) -> None:
        if (tunnel := self._tunnels.pop(handle, None)) is not None:
            tunnel.close(None if why is None else MeshError(why))

    def begin_attempt(self, handle: int, account: str, address: str) -> Any:
        """When its turn has come: whether the account is proven at that address. Or the error that refuses it."""
        begun, good = AsyncResult(), AsyncResult()

        def judge() -> None:
            try:
                with self._services.attempts.judged(account, address) as attempt:
                    begun.set(attempt.proven)
                    attempt.good = good.get()
            except TooMany as error:
                begun.set(error)

        judging = gevent.spawn(judge)
        self._attempts[handle] = judging, good
        gevent.wait([begun, judging], count=1)
        return begun.value

    def end_attempt(self, handle: int, is_good: bool | None) -> None:
        """None: no secret was looked at."""
        judging, good = self._attempts.pop(handle)
        if is_good is None:
            judging.kill()
        else:
            good.set(is_good)

    def release(self) -> None:
        """The worker has ended, perhaps between a commit and the news of it."""
        for topic in Topic:
            self._services.store.publish(topic)
        for handle in list(self._tunnels):
            self.close_tunnel(handle, "the API worker has exited")
        for handle in list(self._attempts):
            self.end_attempt(handle, None)
        for request_id in list(self._answering):
            self.end_trace(request_id, "the API worker has exited", time.monotonic())
        for project_id, size in list(self._uploading.items()):
            self.upload(project_id, -size)
        if self._uploading:
            gevent.spawn(catalogue.sweep, self._services.store, self._services.state_dir)


def services_of_worker(channel: Channel, store: Store, settings: Settings) -> Services:
    """A change of hosts has reached the scheduler before its request is answered; new work only wakes the conductor."""
    on_loop = OnLoop()
    store.on_commit(Mailbox(lambda: channel.cast("service", "store", "reached", store.commit_mark())).post)
    # Only the controller completes operations and publishes AT_REST. The other two topics follow below.
    for topic in set(Topic) - {Topic.AT_REST, Topic.HOSTS, Topic.CHANGES}:
        store.subscribe(topic, Mailbox(partial(channel.cast, "service", "store", "publish", topic)).post)
    store.subscribe(Topic.HOSTS, partial(on_loop, channel.call, "service", "store", "publish", Topic.HOSTS))
    _pass_changes_on(channel, store)
    remote: dict[str, Any] = {name: _Remote(channel, name) for name in ("mesh", "placement", "usage")}
    remote["guests"] = _Guests(channel, "guests")
    remote["traces"] = _Traces(channel, "traces")
    remote["attempts"] = _Attempts(channel, "attempts")
    services = Services(
        store=store,
        hosts=_Hosts(partial(on_loop, channel.call, "service", "hosts")),
        state_dir=settings.state_dir,
        public_url=settings.public_url,
        own_urls=api_ports.own_urls(settings.places, settings.public_url),
        uploads=_Uploads(channel),
        **remote,
    )
    services.changes = cast(Source, _Remote(channel, "changes"))
    services.long_poll = cast(LongPoll, _LongPoll(channel, "long_poll"))
    return services


def _pass_changes_on(channel: Channel, store: Store) -> None:
    """Always: a worker does not know whether another has listeners."""
    batch = Batch()

    def send() -> None:
        nonlocal batch
        channel.cast("service", "changes", "take_in", batch)
        batch = Batch()

    def note(value: str | None) -> None:
        if not batch:
            gevent.spawn_later(CHANGES_S, send)
        batch.note(value)

    store.publishes_changes = True
    store.subscribe(Topic.CHANGES, Mailbox(note).post)


class _Remote:
    def __init__(self, channel: Channel, name: str) -> None:
        self._channel, self._name = channel, name

    def __getattr__(self, method: str) -> Callable[..., Any]:
        return partial(self._channel.call, "service", self._name, method)


class _Hosts:
    """From any thread."""

    def __init__(self, ask: Callable[[str], Any]) -> None:
        self._ask = ask
        self._known: dict[str, tuple[float, Any]] = {}

    def status_of(self, host: str) -> HostStatus:
        return self._by_name().get(host) or unknown_status(host)

    def is_alive(self, host: str) -> bool:
        return self.status_of(host).alive

    def all(self) -> list[HostStatus]:
        return list(self._by_name().values())

    def evicted(self) -> dict[str, tuple[str, float]]:
        return dict(self._recent("evicted", dict))

    def _by_name(self) -> Any:
        return self._recent("all", lambda found: {one.host: one for one in found})

    def _recent(self, method: str, arranged: Callable[[Any], Any]) -> Any:
        until, value = self._known.get(method, (0.0, None))
        if time.monotonic() > until:
            value = arranged(self._ask(method))
            self._known[method] = time.monotonic() + HOSTS_S, value
        return value


class _Guests(_Remote):
    def tunnel(self, *args: Any) -> End:
        return self._open("tunnel", *args)

    def console(self, *args: Any) -> End:
        return self._open("console", *args)

    def _open(self, method: str, *args: Any) -> End:
        handle = next(_handles)
        self._channel.call("open_tunnel", handle, method, *args)
        return _Tunnel(self._channel, handle)


class _Tunnel:
    def __init__(self, channel: Channel, handle: int) -> None:
        self._channel, self._handle = channel, handle

    def recv(self) -> bytes:
        return bytes(self._channel.call("in_tunnel", self._handle, "recv"))

    def send(self, data: bytes, /) -> None:
        self._channel.call("in_tunnel", self._handle, "send", bytes(data))

    def end(self) -> None:
        self._channel.call("in_tunnel", self._handle, "end")

    def close(self, error: BaseException | None = None) -> None:
        self._channel.cast("close_tunnel", self._handle, None if error is None else str(error))


class _Traces(_Remote):
    """No request waits for its trace."""

    def begin(self, *args: Any) -> None:
        self._channel.cast("begin_trace", *args)

    def end(self, *args: Any) -> None:
        self._channel.cast("end_trace", *args)


class _LongPoll(_Remote):
    def wait(self, server: str, began: float | None) -> bool:
        return began is not None and bool(self._channel.call("service", "long_poll", "wait", server, began))


class _Attempts(_Remote):
    @contextmanager
    def judged(self, account: str, address: str, wait: Wait) -> Iterator[Attempt]:
        handle, is_good, answered = next(_handles), None, Event()
        asking = gevent.spawn(self._channel.call, "begin_attempt", handle, account, address)
        asking.rawlink(lambda _: answered.set())
        try:
            gevent.sleep(0)  # it is sent before its end
            while not answered.is_set():
                wait(answered, LONGEST_WAIT_S)
            if isinstance(asking.get(), TooMany):
                raise asking.value
            attempt = Attempt((account, address), asking.value, wait)
            yield attempt
            is_good = attempt.good
        finally:
            self._channel.cast("end_attempt", handle, is_good)


class _Uploads(Uploads):
    def __init__(self, channel: Channel) -> None:
        self._channel = channel

    def add(self, project_id: str, size: int) -> int:
        return int(self._channel.call("upload", project_id, size))
