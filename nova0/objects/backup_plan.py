"""Values of the plans that back up the whole cloud. Most of them are stored, so a new field needs a default."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from nova0.objects.fields import Instant, Line, Name, PathPart, Uuid, Word
from nova0.objects.schedule import TIME_PATTERN, Schedule

MAX_KEPT = 1000
KEEP_ALL_HOURS = 48
ABORTED = "aborted"  # This is the key of the fault of a job that has not reached its items.
Kept = Annotated[int, Meta(ge=0, le=MAX_KEPT)]
JobKind = Literal["backup", "test", "restore"]
TestResult = Literal["passed", "failed", "not tested"]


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


class Point(Struct, frozen=True, kw_only=True):
    """A server in a backup. `devices` names its saved disks and volumes."""

    backup: PathPart
    made_at: Instant
    server_id: Uuid
    name: str
    devices: list[str]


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
    test: ServerTest | None = None
    report: Report | None = None
