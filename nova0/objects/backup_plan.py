"""Values of the plans that back up the whole cloud. Most of them are stored, so a new field needs a default."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from nova0.objects.fields import Instant, Line, Name, PathPart, Uuid, Word
from nova0.objects.schedule import TIME_PATTERN, Schedule

MAX_KEPT = 1000
KEEP_ALL_HOURS = 48
BUDGET_DAYS, DEFAULT_BUDGET_PERCENT, MAX_DISKS = 30, 100, 10
ABORTED = "aborted"  # This is the key of the fault of a job that has not reached its items.
Kept = Annotated[int, Meta(ge=0, le=MAX_KEPT)]
JobKind = Literal["backup", "test", "restore"]
TestResult = Literal["passed", "failed", "not tested"]


def is_bucket(destination: str) -> bool:
    return destination.startswith(("s3://", "http://", "https://"))


class S3Login(Struct, frozen=True, kw_only=True):
    access_key: Line
    secret_key: Line
    region: Word = "us-east-1"
    ca_file: Line = ""


class Access(Struct, frozen=True, kw_only=True):
    """Everything that opens a repository. It contains secrets."""

    destination: Line
    repository_id: Word
    recovery_key: Word = ""  # It is empty if the repository is not encrypted.
    s3_login: S3Login | None = None
    other_repositories: tuple[Word, ...] = ()  # These are rotated disks at the same destination, with the same key.

    def repository_ids(self) -> list[str]:
        return [self.repository_id, *self.other_repositories]


class Settings(Struct, frozen=True, kw_only=True):
    """Says when a plan runs and what it keeps. The newest backup of a day, week or month stands for that period."""

    period: Literal["daily", "weekly"] = "daily"
    time: Annotated[str, Meta(pattern=TIME_PATTERN, max_length=5)] = "02:00"
    time_zone: Name = "UTC"
    keep_last: Annotated[int, Meta(ge=1, le=MAX_KEPT)] = 1
    keep_daily: Kept = 7
    keep_weekly: Kept = 4
    keep_monthly: Kept = 6
    test_every_days: Kept = 7  # 0 turns the scheduled test off.
    # These were in the repository before the plan, which never prunes them. Release 0.4.0 did not record them, so
    # None stands for the backups that are older than the plan.
    existing_backups: tuple[PathPart, ...] | None = None
    # Tests may download this share of the repository in 30 days. 0 is no limit, and None is the destination's default.
    download_percent: Annotated[int, Meta(ge=0, le=100_000)] | None = None

    def budget_percent(self, destination: str) -> int | None:
        """Return the limit of the downloads, or None. By default, only a bucket has one."""
        if self.download_percent is None:
            return DEFAULT_BUDGET_PERCENT if is_bucket(destination) else None
        return self.download_percent or None

    def schedule(self) -> Schedule:
        """Raise ValueError if this machine does not know the time zone."""
        return Schedule(self.time, self.time_zone, self.period)


class Restore(Struct, frozen=True, kw_only=True):
    """Selects a server in a backup. The modes "copy" and "disk" create something that gets `name`."""

    mode: Literal["replace", "copy", "disk"]
    backup: PathPart
    server_id: Uuid
    name: str = ""
    device: str = ""
    repository_id: Word = ""


class Rotation(Struct, kw_only=True):
    """Records how far the tests within a download budget have come."""

    downloads: list[tuple[float, int]] = []  # These are the time and the bytes of each recent test.
    cursor: str = ""  # The next test continues after the block with this ID.
    advanced_at: float = 0.0  # The last test that did more than repeat failures ended at this time.
    booted: dict[str, float] = {}  # Each server was last booted at this time.
    damaged: list[str] = []  # The next test reads these blocks again.


class Order(Struct, frozen=True, kw_only=True):
    """The input of the process that runs a job."""

    kind: JobKind
    state_dir: str
    config_files: list[str]
    access: Access
    settings: Settings
    known_backups: list[str]  # The database already has the restore points of these.
    trusts_clock: bool
    plan_created_at: float = 0.0
    scheduled_backups: list[str] = []  # The plan's last scheduled run has written these.
    restore: Restore | None = None
    test_scope: Literal["full", "due", "next"] = "full"  # The last two keep the budget, and "due" may only repeat.
    rotation: Rotation | None = None
    failed: list[str] = []  # These are the keys of the last test's faults.


class Point(Struct, frozen=True, kw_only=True):
    """A server, a volume or a share in a backup, whose ID is `server_id`. `devices` names its saved disks."""

    backup: PathPart
    made_at: Instant
    server_id: Uuid
    name: str
    devices: list[str]
    kind: Literal["server", "volume", "share"] = "server"
    project_id: str = ""
    volume_ids: tuple[Uuid, ...] = ()  # These volumes of a server are in the same backup.


class ServerTest(Struct, frozen=True, kw_only=True):
    backup: PathPart
    server_id: Uuid
    result: TestResult
    detail: str


class Fault(Struct, frozen=True):
    """A part of a job that has failed. `effect` completes the title of its alert."""

    effect: str
    error: str


class Unproven(Struct, frozen=True, kw_only=True):
    """A server whose last test has neither passed nor failed."""

    detail: str
    since: float = 0.0  # The first test without a pass started at this time.
    has_passed: bool = False  # The test before that one had passed.


class Report(Struct, kw_only=True):
    """The outcome of a job, which has failed if there are `errors`."""

    summary: str = ""
    errors: list[str] = []
    notes: list[str] = []
    backup: str = ""  # The job has written this backup.
    faults: dict[str, Fault] = {}  # Each is a health issue with this key. Reports of release 0.4.0 have none.
    passed: list[str] = []  # These servers have passed the test.
    unproven: dict[str, Unproven] = {}
    skipped: list[str] = []  # The download budget has left these servers for a later test.
    rotation: Rotation | None = None
    warnings: list[str] = []  # The plan shows these until its next backup.
    repository_id: str = ""
    repository_bytes: int = 0  # This is known only for a bucket, or with a download budget.

    def fail(self, key: str, effect: str, error: str) -> None:
        self.errors.append(error)
        self.faults.setdefault(key, Fault(effect, error))

    def abort(self, kind: str, error: str) -> None:
        """Record the error that has ended a job early."""
        self.errors.insert(0, error)
        if kind != "backup":
            self.faults[ABORTED] = Fault("the test did not finish", error)
        elif self.backup:
            self.faults["prune"] = Fault("old backups were not pruned", error)
        else:
            self.faults[ABORTED] = Fault("nothing was saved", error)


class Update(Struct, frozen=True, kw_only=True):
    """One line of a job's output. The last one has the report."""

    stage: str = ""
    backups: list[str] | None = None  # These are all backups in the repository.
    points: list[Point] = []
    other_points: list[Point] = []  # These are volumes and shares, which release 0.4.0 would take for servers.
    protected: list[str] | None = None
    repository_id: str = ""  # The four lists above are about this one of the plan's repositories.
    test: ServerTest | None = None
    report: Report | None = None
