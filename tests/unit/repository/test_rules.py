"""The repository keeps the rules of docs/reference/repository-format.md."""

import os
from collections import Counter
from types import SimpleNamespace

import pytest

from nova0.objects.backup import Extent
from nova0.objects.backup_plan import Settings
from nova0.repository import destination, maintenance, outages
from nova0.repository.directory import Directory
from nova0.repository.locks import InUse
from nova0.repository.manifest import Blob, Manifest
from nova0.repository.repository import BLOCK_BYTES, Damaged, Repository
from nova0.repository.storage import DestinationError
from nova0.system.failure import Failure
from tests.unit.cli.test_backup_read_errors import verify
from tests.unit.cli.test_backup_repository import add
from tests.unit.cli.test_backup_repository import repository as repository

ONLY_THE_NEWEST = Settings(keep_daily=0, keep_weekly=0, keep_monthly=0, existing_backups=())


def another(repository):
    return Repository(repository.path, repository.key)


@pytest.fixture
def calls(monkeypatch):
    """Count the calls of the directories' methods, by method and first argument."""
    counts = Counter()
    for name in ("sizes", "read", "write", "delete"):

        def counted(self, file, *more, name=name, real=getattr(Directory, name)):
            counts[name, file] += 1
            return real(self, file, *more)

        monkeypatch.setattr(Directory, name, counted)
    return counts


def test_a_night_lists_the_blocks_once_and_its_cost_hardly_grows_with_the_backups(repository, calls):
    def night(number):
        calls.clear()
        with (job := another(repository)).locked():
            add(job, b"%d" % number, made_at=number)
            maintenance.rotate(job, Settings(keep_last=30, existing_backups=()))
        assert max(count for (_, file), count in calls.items() if file.startswith("blocks/")) == 1
        assert all(count == 1 for (name, file), count in calls.items() if name == "read" and "backups/" in file)
        return calls.total()

    costs = [night(number) for number in range(1, 33)]
    assert len(repository.names()) == 30 and costs[-1] < 1.25 * costs[0]


def test_a_reader_stops_deletions_but_not_a_backup(repository):
    first = add(repository, b"a")
    with another(repository).reading(), another(repository).reading():
        with repository.locked():
            add(repository, b"b")
        for delete in (lambda: maintenance.prune(repository, 1), lambda: maintenance.remove(repository, first)):
            with pytest.raises(InUse):
                delete()
        assert len(repository.names()) == 2 and verify(repository) == []
    assert maintenance.prune(repository, 1)[0] == [first]


def test_a_backup_notices_that_another_machine_has_deleted_its_blocks(repository):
    (elsewhere := another(repository)).locks._writers = None
    with repository.locked():
        manifest = Manifest(made_at=1, controller=repository.write(1, [Extent(0, 1, b"a")]))
        assert maintenance.delete_unused_blocks(elsewhere) > 0
        with pytest.raises(Damaged, match="disappeared"):
            repository.add(manifest)


def test_a_protected_backup_outlasts_every_deletion(repository):
    names = [add(repository, data) for data in (b"a", b"b", b"c")]
    repository.set_protected(names[0], True)
    assert (
        maintenance.rotate(repository, ONLY_THE_NEWEST)[0] == [names[1]] and maintenance.prune(repository, 1)[0] == []
    )
    with pytest.raises(Failure, match="unprotect"):
        maintenance.remove(repository, names[0])
    assert verify(repository) == []
    repository.set_protected(names[0], False)
    assert maintenance.prune(repository, 1)[0] == names[:1] and len(list(repository.path.glob("backups/*.marker"))) == 1


@pytest.mark.parametrize("damage", [os.unlink, lambda path: path.write_text("{"), lambda path: path.write_text("")])
def test_the_marker_is_not_needed_and_the_next_backup_writes_it_again(repository, damage):
    add(repository, b"a")
    for copy in repository.path.glob("backups/*.marker"):  # Release 0.4.0 wrote none.
        copy.unlink()
    add(repository, b"b")
    assert len(list(repository.path.glob("backups/*.marker"))) == 2
    original = (marker := repository.path / "repository.json").read_bytes()
    damage(marker)
    assert ["repository.json is missing or damaged" in one for one in verify(another(repository))] == [True]
    with (reopened := Repository.create(repository.path, "cluster", repository.key)).locked():
        add(reopened, b"c")
    assert marker.read_bytes() == original and len(reopened.names()) == 3


def test_backups_without_any_marker_name_the_missing_file_and_are_not_overwritten(repository):
    add(repository, b"a")
    for file in (repository.path / "repository.json", *repository.path.glob("backups/*.marker")):
        file.unlink()
    with pytest.raises(Failure, match=r"repository\.json is missing"):
        another(repository)
    with pytest.raises(Failure, match="other files"):
        Repository.create(repository.path, "cluster", repository.key)


def test_an_increment_of_whole_blocks_reads_nothing(repository, calls):
    size = BLOCK_BYTES + 512
    base = repository.write(size, [Extent(0, size, b"a" * size)])
    calls.clear()
    blob = repository.write(
        size, [Extent(0, 5, b"bbbbb"), Extent(5, BLOCK_BYTES - 5, b""), Extent(BLOCK_BYTES, 512, b"c" * 512)], base
    )
    assert not [file for name, file in calls if name == "read"]
    assert repository.read_blob(blob, size) == b"bbbbb".ljust(BLOCK_BYTES, b"\0") + b"c" * 512
    assert repository.read_blob(Blob(3, {}), 3) == bytes(3)


def test_an_outage_of_ten_minutes_is_awaited_and_a_longer_one_is_not(monkeypatch):
    def request(until_s):
        if clock[0] < until_s:
            raise DestinationError("unreachable", is_temporary=True)
        return "answer"

    clock, waiting = [1.0], outages.Outages()
    monkeypatch.setattr(outages, "time", SimpleNamespace(monotonic=lambda: clock[0]))
    waiting.cancelled = SimpleNamespace(wait=lambda pause_s: clock.__setitem__(0, clock[0] + pause_s))
    assert waiting.call(request, 601) == "answer" and not waiting.is_waiting
    with pytest.raises(DestinationError):
        waiting.call(request, 9999)
    assert clock[0] < 2000


@pytest.mark.parametrize("text", ["nas:backups", r"\\nas\backup", "me@nas:/backups", "rclone:b2:lab", "b2:lab", "nas:"])
def test_another_tools_remote_syntax_is_no_new_directory(text):
    with pytest.raises(Failure, match="new directory on this machine"):
        destination.refuse_foreign_syntax(text)


@pytest.mark.parametrize("text", ["./nas:backups", "/mnt/a:b", "backups", "lab2:/srv", "backup-2027-01-05T02:00"])
def test_an_ordinary_destination_is_not_taken_for_remote_syntax(text):
    assert destination.refuse_foreign_syntax(text) is None


@pytest.mark.parametrize(
    ("method", "what"), [("sizes", "listing"), ("read", "reading"), ("set_aside", "renaming"), ("delete", "deleting")]
)
def test_a_destination_that_ignores_an_operation_is_refused_by_its_name(repository, monkeypatch, method, what):
    monkeypatch.setattr(repository.storage, method, lambda *_: {})
    with pytest.raises(Failure, match="deleting" if method == "set_aside" else what):
        destination.prove(repository)
