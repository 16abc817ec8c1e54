"""The faults that end by themselves. Each is a context manager for a cloud, a machine and a random generator."""

import errno
import signal
import time
from contextlib import contextmanager
from itertools import product

import gevent

from nova0.alerting import tracker
from nova0.controller.backups import jobs
from nova0.controller.image import cache
from nova0.objects.errors import VolumeError
from nova0.system import crashpoints, tasks
from tests.simulation.drivers import INJECTED
from tests.simulation.system import loop, network
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.setup import RECORDER
from tests.waiting import wait_until

DAY_S = 86_400
CLOCK_ERRORS_S = (-400 * DAY_S, -DAY_S, -400, 400, DAY_S, 400 * DAY_S, None)  # None resets the clock to 1970.


class _AnyName:
    __hash__ = None

    def __eq__(self, _):
        return True


def _any_process(cloud, machine, rng):
    running = [one for name in ("controller", "host") if (one := cloud.process(machine, name))]
    return running and rng.choice(running)


@contextmanager
def kill(cloud, machine, rng):
    """Kill a process, which its supervisor starts again."""
    if process := _any_process(cloud, machine, rng):
        process.send_signal(signal.SIGKILL)
    yield


@contextmanager
def crash(cloud, machine, rng):
    """Kill a process at one of the next crash points that it passes."""
    if process := _any_process(cloud, machine, rng):
        process.assign(vars(crashpoints), _at=_AnyName(), _left=rng.randint(1, 8))
    yield
    if process:
        process.assign(vars(crashpoints), _at="")


@contextmanager
def power_cut(cloud, machine, rng):
    cloud.power_off(machine)
    yield
    cloud.power_on(machine)


@contextmanager
def freeze(cloud, machine, rng):
    cloud.signal(machine, signal.SIGSTOP)
    yield
    cloud.signal(machine, signal.SIGCONT)


@contextmanager
def _separated(machine, others):
    pairs = {frozenset((machine.name, one.name)) for one in others}
    KERNEL.partitions |= pairs
    KERNEL.network_changed()
    yield
    KERNEL.partitions -= pairs
    KERNEL.network_changed()


def isolation(cloud, machine, rng):
    return _separated(machine, [one for one in cloud.machines if one is not machine])


def partition(cloud, machine, rng):
    """Cut the link between two machines, which both still reach the third."""
    return _separated(machine, [rng.choice([one for one in cloud.machines if one is not machine])])


@contextmanager
def slow_link(cloud, machine, rng):
    KERNEL.computer(machine.name).delay_s = rng.choice((0.02, 0.2, 1.0))
    yield
    KERNEL.computer(machine.name).delay_s = 0.0


@contextmanager
def bad_network(cloud, machine, rng):
    """Lose and repeat messages between all machines."""
    network.FAULTS.loss, network.FAULTS.repetition = rng.choice((0.01, 0.1)), 0.1
    yield
    network.FAULTS.loss = network.FAULTS.repetition = 0.0


@contextmanager
def full_disk(cloud, machine, rng):
    KERNEL.computer(machine.name).is_full = True
    yield
    KERNEL.computer(machine.name).is_full = False


@contextmanager
def clock_error(machine, error_s):
    KERNEL.computer(machine.name).set_clock(error_s or 600 - time.time())
    yield
    KERNEL.computer(machine.name).set_clock(0)


def wrong_clock(cloud, machine, rng):
    cloud.had_wrong_clock = True
    return clock_error(machine, rng.choice(CLOCK_ERRORS_S))


@contextmanager
def broken_driver(cloud, machine, rng):
    """Let every call of a hypervisor and of a volume pool fail."""
    cloud.drivers.broken[machine.name] += 1
    yield
    cloud.drivers.broken[machine.name] -= 1


@contextmanager
def failing_destination(cloud, machine, rng):
    cloud.webhook.status = rng.choice(("400 Bad Request", "429 Too Many Requests", "503 Service Unavailable"))
    yield
    cloud.webhook.status = "200 OK"


TRANSIENT = (
    broken_driver,
    failing_destination,
    kill,
    crash,
    crash,
    power_cut,
    freeze,
    isolation,
    partition,
    slow_link,
    bad_network,
    full_disk,
    wrong_clock,
)


def lasting(cloud):
    """Return the failures that must cause an alert. A host with the fake driver does not report its own disk."""
    return [*product((power_cut, freeze, isolation), cloud.machines), (full_disk, cloud.controller)]


@contextmanager
def crashed_guest(lab):
    lab.cloud.in_guest(pet := lab.cloud.pet, lambda driver: driver.crash(pet))
    yield "server pet has failed"
    lab.act(pet, "reboot", {"type": "HARD"})


@contextmanager
def lost_image(lab):
    aside = (path := lab.controller_dir / "images" / lab.iso).rename(lab.cloud.folder / "aside")
    loop.expire_timers(3600)
    yield f"image {lab.iso}"
    aside.rename(path)


@contextmanager
def full_pool(lab):
    """Fill a pool several times, so that its alert flaps."""
    pool = lab.rng.choice(list(lab.cloud.pools().values()))
    for _ in range(tracker.FLAPPING_AFTER):
        pool._free_gb = lambda: 1
        gevent.sleep(20)
        del pool._free_gb
        gevent.sleep(20)
    pool._free_gb = lambda: 1
    yield "is nearly full"
    del pool._free_gb
    gevent.sleep(20)
    lab.cloud.skip(tracker.QUIET_S)


@contextmanager
def failed_pool(lab):
    def fail():
        raise VolumeError("the pool is read-only")

    (pool := lab.rng.choice(list(lab.cloud.pools().values()))).pool = fail
    yield "the pool is read-only"
    del pool.pool


@contextmanager
def unreadable_volume(lab):
    """Let a plan save the root disk and take a snapshot of the volume, but fail to back that up."""

    def fail(*_):
        raise VolumeError(INJECTED)

    for pool in (pools := lab.cloud.pools().values()):
        pool.copy_out = fail
    body = {"server_id": lab.cloud.pet, "period": "weekly", "rotation": 1, "makes": "backup"}
    plan = lab.tenant.call("POST", path := "/nova0/v1/backup-plans", {"backup_plan": body})["backup_plan"]["id"]
    yield "Volume pet was not"
    lab.tenant.call("DELETE", f"{path}/{plan}")
    for pool in pools:
        del pool.copy_out


@contextmanager
def fenced_host(lab):
    cloud = lab.cloud
    used = {host for (host,) in cloud.sql(_USED_HOSTS)}
    cloud.power_off(host := lab.rng.choice([one for one in cloud.hosts if one.name in used]))
    wait_until(lambda: not cloud.controller.run("fence", host.name, code=None).returncode, "a fence", 300, 5)
    yield "the host is fenced"
    cloud.controller.run("fence", "--undo", host.name)
    cloud.power_on(host)


@contextmanager
def lost_repository(lab):
    """Unmount the destination of a plan until its retries have failed too. The plan must then recover by itself."""

    def run_jobs(start):
        before = cloud.sql(_LAST_BACKUP_JOB)
        start()
        wait_until(lambda: cloud.sql(_LAST_BACKUP_JOB) != before, "the next backup of the plan", 600, 5)
        wait_until(lambda: not cloud.sql("SELECT 1 FROM backup_job WHERE finished_at IS NULL"), "its end", 600, 1)

    cloud, [(plan,)] = lab.cloud, lab.sql("SELECT id FROM cloud_backup_plan")
    aside = lab.repository.rename(cloud.folder / "aside")
    run_jobs(lambda: cloud.controller.run("backup-plan", "run", plan, code=None))
    yield "the backup of the cloud failed"
    for _ in range(3):  # One of these can be the scheduled run.
        run_jobs(lambda: cloud.skip(jobs.RETRY_S))
    aside.rename(lab.repository)
    run_jobs(lambda: cloud.skip(jobs.RETRY_S))


@contextmanager
def failing_task(lab):
    """Let a periodic task of the controller fail in consecutive runs."""

    def fail(*_):
        raise OSError(errno.EIO, INJECTED)

    trim, cache.trim = cache.trim, fail
    for _ in range(3):  # A controller that has just started delays the first run.
        loop.expire_timers(3600)
        gevent.sleep(tasks.FAILING_AFTER_S + 5)
    yield "keeps failing"
    cache.trim = trim
    RECORDER.tracebacks[:] = [one for one in RECORDER.tracebacks if INJECTED not in one]
    loop.expire_timers(3600)


def damages(lab):
    """Return the faults that can happen to a lab now. Each yields a part of the alert that it must cause."""
    is_saved = bool(lab.sql("SELECT 1 FROM cloud_backup_plan")) and lab.repository.exists()
    can_fence = lab.cloud.controller not in lab.cloud.hosts
    always = [crashed_guest, lost_image, full_pool, failed_pool, unreadable_volume]
    return always + [fenced_host] * can_fence + [lost_repository] * is_saved


_USED_HOSTS = "SELECT host FROM instance WHERE deleted_at IS NULL UNION SELECT host FROM volume"
_LAST_BACKUP_JOB = "SELECT max(id) FROM backup_job WHERE kind = 'backup'"
