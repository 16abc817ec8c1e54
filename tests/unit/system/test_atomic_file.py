"""Files are written whole or not at all, on a disk that is full and by every part of nova0."""

from __future__ import annotations

import ast
import errno
import os
import resource
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from nova0.system import atomic_file

ROOT = Path(__file__).parents[3]

# (file, function) -> why it may write by itself. Everything else goes through nova0.system.atomic_file.
ALLOWED = {
    ("nova0/processes/backups/worker.py", "main"): "a pipe, and empty lock files",
    ("nova0/repository/directory.py", "Directory.set_aside"): "a rename that the next verification can repeat",
    ("nova0/cli/machine/wait.py", "main"): "the name of the process",
    ("nova0/cli/servers/applications.py", "_upload"): "a scratch directory, which is removed after the upload",
    ("nova0/cli/servers/directory_copy.py", "_extract"): "shutil writes into atomic_file's stream",
    ("nova0/cli/servers/directory_copy.py", "download"): "a scratch file",
    ("nova0/cli/servers/directory_copy.py", "upload"): "a scratch file",
    ("nova0/host/ceph/disks.py", "Disk.create"): "an empty file, which a repeated setup replaces",
    ("nova0/host/ceph/disks.py", "Disk.grow"): "it only allocates space",
    ("nova0/host/ceph/disks.py", "Disk.erase"): "a device",
    ("nova0/host/ceph/processes.py", "CephDaemon._start"): "a log",
    ("nova0/controller/acme/order.py", "obtain"): "a scratch file",
    ("nova0/controller/compute/usage_history/archive.py", "append"): "records with checksums; a torn one is a gap",
    ("nova0/controller/heat/runner/database.py", "Database.__init__"): "a file in the sandbox's memory",
    ("nova0/controller/heat/runner/main.py", "_load_api"): "a file in the sandbox's memory",
    ("nova0/host/virt/lxc/addressing.py", "_run_dhcp_client"): "a script in a private tmpfs",
    ("nova0/host/virt/lxc/addressing.py", "configure"): "a kernel setting",
    ("nova0/host/virt/lxc/disk_faults.py", "set_frozen"): "a kernel setting",
    ("nova0/host/virt/lxc/disk_server.py", "Server._repeat"): "an empty file in /run",
    ("nova0/host/virt/lxc/disk_server.py", "Server._splice"): "a pipe",
    ("nova0/host/virt/lxc/disk_server.py", "Server.run"): "answers to the kernel",
    ("nova0/host/virt/lxc/disk_server.py", "_detach"): "a kernel setting",
    ("nova0/host/virt/lxc/disk_server.py", "attach"): "the FUSE device",
    ("nova0/host/virt/lxc/loop_devices.py", "attach"): "a loop device",
    ("nova0/system/free_space.py", "need_of_clone"): "empty files without names",
    ("nova0/host/virt/lxc/driver.py", "_set_freezer"): "a kernel setting",
    ("nova0/host/virt/lxc/helper.py", "_leave_apparmor_profile"): "a kernel setting",
    ("nova0/host/virt/lxc/helper.py", "main"): "a log",
    ("nova0/host/virt/lxc/live_copy.py", "Mirror.__init__"): "a scratch copy, which atomic_file moves into place",
    ("nova0/host/virt/lxc/live_copy.py", "Mirror._copy_data"): "that scratch copy",
    ("nova0/host/virt/lxc/live_copy.py", "Mirror._write"): "that scratch copy",
    ("nova0/host/virt/lxc/live_copy.py", "_answer"): "a socket",
    ("nova0/host/virt/lxc/write_trace.py", "WriteTrace.__init__"): "kernel settings",
    ("nova0/host/virt/lxc/driver.py", "_log_warnings"): "a log",
    ("nova0/host/virt/lxc/out_of_memory.py", "check"): "a log, and notes whose loss only repeats or omits a report",
    ("nova0/host/virt/lxc/directory_mounts.py", "_lock_for_guard"): "an empty lock file",
    ("nova0/host/virt/libvirt/console_log.py", "append"): "a log",
    ("nova0/system/mounts.py", "id_mapping"): "kernel settings",
    ("nova0/host/shares/caller.py", "Caller.become"): "a kernel setting",
    ("nova0/host/virt/lxc/overlay.py", "_initialize"): "a new disk, which atomic_file moves into place",
    ("nova0/host/virt/lxc/overlay.py", "_mount"): "a file in a private tmpfs",
    ("nova0/host/virt/lxc/tar_filter.py", "_dump"): "a scratch layout, which umoci verifies",
    ("nova0/host/virt/lxc/tar_filter.py", "_store"): "that scratch layout",
    ("nova0/host/virt/lxc/tar_filter.py", "filter_layout"): "that scratch layout",
    ("nova0/host/virt/lxc/tar_filter.py", "main"): "a pipe",
    ("nova0/host/virt/lxc/volume_files.py", "_copy_contents"): "a staging directory, which is synced before its move",
    ("nova0/host/virt/lxc/volume_files.py", "fill.work"): "that move",
    ("nova0/host/virt/lxc/volume_mount.py", "_check"): "a file in a private tmpfs",
    ("nova0/host/virt/lxc/namespaces.py", "in_child"): "a pipe",
    ("nova0/host/virt/lxc/volume_mount.py", "mount"): "a lock, with its holder's process ID",
    ("nova0/oci_registry.py", "Pull.archive"): "tarfile writes into atomic_file's stream",
    ("nova0/oci_registry.py", "Pull._run"): "scratch files for skopeo's login and output",
    ("nova0/controller/image/oci_pull.py", "look_up"): "a scratch directory for skopeo",
    ("nova0/cli/servers/applications.py", "_look_up_locally"): "a scratch directory for skopeo",
    ("nova0/disk_image/unpacking/saved_images.py", "SavedArchive.convert"): "a scratch file of the unpacking worker",
    ("nova0/controller/s3/files.py", "_create"): "an upload, which is linked to its name only after it is synced",
    ("nova0/controller/s3/files.py", "_remove_unused"): "an empty lock file",
    ("nova0/controller/data_files/pins.py", "unlink"): "a deleted file, which only this run of the controller reads",
    ("nova0/controller/data_files/pins.py", "seal"): "a directory of hard links, which the next start removes",
    ("nova0/controller/data_files/pins.py", "release"): "a directory that is being removed",
    ("nova0/processes/backups/disk_files.py", "write"): "a scratch directory for qemu-img, whose output is then moved",
    ("nova0/host/volumes/fake.py", "FakeVolumeDriver.copy_out"): "a file aside, which its caller moves into place",
    ("nova0/host/volumes/relay/process.py", "_opened"): "a journal in shared memory, which no disk stores",
    ("nova0/host/volumes/relay/journal.py", "Journal._write"): "the same; a short write is an error",
    ("nova0/cli/operations/importing.py", "copied"): "a copy that goes when it is uploaded",
    ("nova0/cli/imports/images.py", "copy"): "a partial download, which is verified before it is used",
    ("nova0/cli/imports/journal.py", "opened"): "a scratch directory for a user without a home",
    ("nova0/host/virt/libvirt/domain/disk_files.py", "_copy_whole"): "a folder aside, for what qemu-img writes",
    ("nova0/host/virt/supervised/monitor.py", "main"): "a lock, and an exit status whose loss counts as a crash",
    ("nova0/host/virt/supervised/monitor.py", "_run"): "a log",
    ("nova0/host/virt/supervised/monitor.py", "Console.serve_until_exit"): "a terminal",
    ("nova0/host/virt/supervised/monitor.py", "append"): "a log",
    ("nova0/host/virt/uml/start.py", "_open_tap"): "a device",
    ("nova0/host/image/tiny/root_filesystem.py", "build"): "a scratch directory, whose result is then moved",
    ("nova0/host/image/tiny/ramdisk.py", "Ramdisk.write_tar"): "tarfile writes into atomic_file's stream",
    ("nova0/cli/servers/built_images.py", "add"): "a scratch directory, which is removed after the upload",
    ("nova0/host/virt/vmware/datastore.py", "Directory.download_disk"): "a scratch file that qemu-img converts",
    ("nova0/host/virt/qemu_watchdog.py", "_lock_of"): "a lock: holds nothing",
    ("nova0/host/virt/qemu_watchdog.py", "watch"): "a setting of the kernel's",
    ("nova0/host/virt/lxc/watchdog.py", "_mark"): "This marker means nothing after a reboot.",
    ("nova0/host/virt/lxc/watchdog.py", "_kill_processes"): "This is a setting of the kernel.",
    ("nova0/host/virt/lxc/root_volume.py", "_stop_daemon_after_unmount"): "This is a lock without contents.",
    ("nova0/host/network/namespace.py", "settle"): "settings of the kernel's",
    ("nova0/host/balancers/confinement.py", "confine"): "This is a setting of the process in /proc.",
    ("nova0/host/balancers/udp_relay.py", "main"): "This is a setting of the process in /proc.",
    ("nova0/mesh/trust/keys.py", "only_one"): "a lock: holds nothing",
    ("nova0/mesh/trust/tokens.py", "TokenStore._open"): "a lock: holds nothing",
    ("nova0/mesh/trust/identity.py", "_writing"): "a lock: holds nothing",
    ("nova0/mesh/calls/journal.py", "Journal._rewritten"): "opens what Journal._write appends to",
    ("nova0/mesh/calls/journal.py", "Journal._write"): "an append: a write cut short is an error, and is cut back",
    ("nova0/mesh/streams/files.py", "_open_alone"): "a download: blocks are verified, and written by contents.keep",
    ("nova0/mesh/streams/contents.py", "keep"): "a download: its own full-write loop",
    ("nova0/mesh/streams/files.py", "_settle"): "a download's rename after fsync",
    ("nova0/cli/terminal.py", "Guarded.lose"): "/dev/null, in place of an output that takes nothing",
    ("nova0/cli/terminal.py", "open_missing"): "/dev/null, in place of an output that is closed",
    ("nova0/mesh/transport/loop_watchdog.py", "LoopWatchdog._look"): "standard error, from a thread without locks",
    ("nova0/controller/db/backends/sqlite.py", "SqliteConnection.__init__"): "an empty file; SQLite writes it",
    ("nova0/controller/image/storage.py", "held"): "an upload: streamed by write_all, removed on failure",
    ("nova0/controller/image/storage.py", "renamed"): "an upload's rename after fsync",
    ("nova0/controller/image/cache.py", "adopt"): "the same, into a cache whose files may be lost",
    ("nova0/mesh/trust/identity.py", "_finish_switch"): "moves a key that was written whole",
    ("nova0/mesh/cluster/signer_rotation.py", "SignerRotation.order"): "moves a key that was written whole",
    ("nova0/mesh/membership/joining.py", "_set_aside_if_evicted"): "moves files aside",
    ("nova0/host/guests/records.py", "Records._set_aside"): "moves a file aside",
    ("nova0/controller/db/witness.py", "set_aside"): "moves files aside",
    ("nova0/controller/recovery/archive.py", "write"): "a tar into what atomic_file.writing opened",
    ("nova0/controller/recovery/archive.py", "unpack"): "into what atomic_file.writing opened",
    ("nova0/cli/store/restoring.py", "_put_store"): "moves a store that was written whole",
    ("nova0/processes/api_workers/worker.py", "Worker.start"): "no file: the name of the process",
    ("nova0/system/programs.py", "run"): "no file: a program's input, in memory",
    ("nova0/host/virt/baremetal/driver.py", "BareMetalDriver._deploy"): "a scratch directory for one deploy",
    ("nova0/host/virt/redfish/boot_iso.py", "build"): "a scratch directory for the ramdisk's packages",
    ("nova0/host/disk/overlay.py", "make"): "renames what qemu-img wrote",
    ("nova0/controller/scheduler/hosts/host_state_cache.py", "HostStateCache._take"): "no file: columns in memory",
    ("nova0/cli/cloud/clouds.py", "merge"): "YAML into memory",
    ("nova0/cli/servers/tunnel.py", "Pipes.send"): "standard output, with its own full-write loop",
    ("nova0/cli/servers/tunnel.py", "Pipes.end"): "/dev/null, in place of an output that has ended",
    ("nova0/cli/commands/trace.py", "run"): "what the user names, a pipe too; a write that fails is an error",
    ("nova0/cli/commands/screenshot.py", "run"): "what the user names, a pipe too; a write that fails is an error",
    ("nova0/host/virt/libvirt/domain/consoles.py", "Terminal.__init__"): "no file: a guest's serial port",
    ("nova0/host/virt/libvirt/domain/consoles.py", "Terminal.send"): "the same, with its own full-write loop",
    ("nova0/cli/ephemeral/__main__.py", "main"): "a pipe; and moves its folder aside to remove it",
    ("nova0/testing/cloud.py", "EphemeralCloud.start"): "a folder of its own",
    ("nova0/testing/cloud.py", "EphemeralCloud._run"): "a log that its child writes",
    ("nova0/cli/machine/start.py", "start"): "a log that children write",
    ("nova0/cli/machine/supervise.py", "Child.start"): "a log that children write",
    ("nova0/cli/machine/supervise.py", "Child._look_at_loop"): "a line in a log",
    ("nova0/cli/machine/supervise.py", "_say"): "a line in a log",
    ("nova0/log.py", "_File._open"): "a log: lines appended",
    ("nova0/system/log_files.py", "turn_over"): "renames logs",
    ("nova0/processes/watchdog.py", "_send_heartbeat"): "a pipe",
    ("nova0/cli/commands/mesh_graph.py", "draw"): "renames what Graphviz wrote",
    ("nova0/host/virt/libvirt/console_log.py", "trim"): "a log that QEMU writes: cut in place, under its writer",
    ("nova0/host/virt/libvirt/own_daemon.py", "OwnDaemon.start"): "a log that libvirtd writes",
    ("nova0/host/disk/blank.py", "make"): "an empty file aside, for mkswap or mke2fs",
    ("nova0/host/image/tiny/packages.py", "_fetch"): "a temporary file for apt's messages",
    ("nova0/host/image/tiny/transfer.py", "copy"): "it copies into a file of atomic_file",
    ("nova0/host/virt/libvirt/kvm_probe.py", "probe"): "a temporary file of one sector, for one run of QEMU",
    ("nova0/host/virt/libvirt/kvm_probe.py", "unusable"): "a device that is opened and closed",
    ("nova0/host/network/forwarding.py", "Forwarding.turn_on"): "/proc/sys",
    ("nova0/host/network/forwarding.py", "Forwarding.turn_off"): "/proc/sys",
    ("nova0/host/network/requirements.py", "check"): "/proc/sys",
    ("nova0/host/image/tiny/build.py", "_build"): "a folder of its own, whose files are renamed when all are there",
    ("nova0/host/image/tiny/build.py", "build"): "a folder of its own",
    ("nova0/host/image/debian.py", "build"): "a folder of its own, whose file is renamed when it is whole",
    ("nova0/host/image/debian.py", "_work_directory"): "creates that folder",
    ("nova0/controller/volume/operations/backup.py", "CreateBackup.keep"): "scratch, made again when its step is",
    ("nova0/controller/volume/operations/backup.py", "RestoreBackup.assemble"): "the same",
    ("nova0/host/image/debian.py", "_disk"): "in that folder",
    ("nova0/cli/servers/adding_images.py", "_nameless"): "a file without a name, which is gone with its process",
    ("nova0/disk_image/unpacking/runner.py", "unpack"): "scratch files without names",
    ("nova0/disk_image/unpacking/workspace.py", "Layer._fill"): "one of those scratch files",
    ("nova0/disk_image/unpacking/archives.py", "subtree"): "one of those scratch files",
    ("nova0/disk_image/unpacking/worker.py", ""): "the answer on standard output",
    ("nova0/replica/store_copy.py", "Files.write_blocks"): "the spare file, which is used only if its digest matches",
    ("nova0/replica/store_copy.py", "Files.finish"): "the spare file, which is used only if its digest matches",
    ("nova0/controller/cells/image_files.py", "_write_at"): "a partial image, which is used only if its hash matches",
    ("nova0/cli/cluster/promotion.py", "_install"): "it copies into a file of atomic_file",
    ("nova0/controller/failover/election.py", "Election._exit"): "a line on standard error",
    ("nova0/processes/failover/leadership.py", "FailoverProcess._or_exit"): "a line on standard error",
    ("nova0/processes/demotion.py", "step_down"): "a line on standard error",
    ("nova0/testing/redirection.py", "openstack_redirected"): "a temporary file that lasts for one test",
    ("nova0/host/virt/lxc/driver.py", "LxcDriver.check"): "a temporary directory for a sample configuration",
    ("nova0/host/disk/incoming.py", "IncomingDisk.save"): "a sparse file, which its caller syncs and renames",
    ("nova0/host/shares/restoring.py", "finish"): "it moves complete and synced files into a share",
    ("nova0/host/shares/restoring.py", "_write"): "a file in the hidden directory of an unfinished restore",
    ("nova0/host/shares/restoring.py", "_fill"): "a file in the hidden directory of an unfinished restore",
    ("nova0/host/virt/lxc/disks.py", "unpack_stream"): "a pipe",
    ("nova0/processes/backups/files/browser.py", "Browser._start"): "a temporary directory for sockets",
    ("nova0/processes/backups/files/guestfs.py", "FileSystems._stream"): "a FIFO",
    ("nova0/processes/backups/scratch.py", "scratch_directory"): "a temporary directory",
    ("nova0/repository/locks.py", "_lock"): "an empty lock file",
    ("nova0/host/network/dns_relay.py", "main"): "a PID file, which is read only after this process has exited",
    ("nova0/host/virt/lxc/application_files.py", "_override"): "a rename inside a container",
    ("nova0/host/virt/lxc/application_files.py", "_replace"): "a file inside a container, written again at each start",
    ("nova0/host/virt/lxc/file_access.py", "_with_root_disk"): "an empty lock file",
    ("nova0/host/virt/lxc/file_access.py", "_inside"): "standard error",
    ("nova0/host/virt/lxc/file_access.py", "_join_limits"): "a kernel setting",
    ("nova0/host/virt/lxc/file_access.py", "_stand_in"): "pipes and kernel settings",
    ("nova0/host/virt/lxc/file_operations.py", "_read"): "standard output",
    ("nova0/host/virt/lxc/file_operations.py", "_write"): "a file inside a container, renamed when it is complete",
    ("nova0/host/virt/lxc/health.py", "HealthChecks._follow"): "a line in a log",
    ("nova0/host/virt/lxc/health.py", "HealthChecks._probe"): "a pipe",
    ("nova0/system/syscalls.py", "copy_file_range"): "a wrapper whose callers are listed here",
    ("nova0/host/virt/lxc/volume_locks.py", "take"): "an empty lock file",
    ("nova0/host/virt/lxc/volume_mount.py", "_leave_cgroups"): "kernel settings",
}  # fmt: skip
METHODS = {"write_bytes", "write_text"}
OS_CALLS = {"write", "writev", "pwrite", "pwritev", "rename", "replace", "sendfile", "copy_file_range"}
SHUTIL_CALLS = {"copyfile", "copy", "copy2", "copyfileobj", "copytree", "move"}
TEMPFILE_CALLS = {"mkstemp", "NamedTemporaryFile", "TemporaryFile", "mkdtemp", "TemporaryDirectory"}


def _writes(call: ast.Call) -> bool:
    """Whether this call opens a file for writing, writes into one, or puts one in another's place."""
    function = call.func
    name = function.attr if isinstance(function, ast.Attribute) else getattr(function, "id", "")
    owner = function.value.id if isinstance(function, ast.Attribute) and isinstance(function.value, ast.Name) else ""
    if owner in ("os", "syscalls"):
        if name == "open":
            return any(flag in ast.unparse(call) for flag in ("O_WRONLY", "O_RDWR", "O_CREAT", "O_APPEND"))
        return name in OS_CALLS or (name == "fdopen" and _mode_writes(call))
    if owner == "shutil":
        return name in SHUTIL_CALLS
    if owner == "tempfile":
        return name in TEMPFILE_CALLS
    if owner in ("json", "pickle", "yaml"):
        return name == "dump"
    if name in METHODS:
        return True
    if name == "open":
        return _mode_writes(call)
    moves = isinstance(function, ast.Attribute) and name in ("rename", "replace")
    return moves and len(call.args) == 1 and not call.keywords


def _mode_writes(call: ast.Call) -> bool:
    texts = [a.value for a in call.args if isinstance(a, ast.Constant) and isinstance(a.value, str)]
    texts += [k.value.value for k in call.keywords if k.arg == "mode" and isinstance(k.value, ast.Constant)]
    return any(set(text) & set("wax+") and set(text) <= set("rwaxbt+") for text in texts)


def _found() -> dict[tuple[str, str], int]:
    """(file, function) -> a line in which it writes."""
    found = {}
    for folder in ("nova0", "agents"):
        for path in sorted((ROOT / folder).rglob("*.py")):
            if path == ROOT / "nova0/system/atomic_file.py":
                continue
            for where, call in _calls(ast.parse(path.read_text())):
                if _writes(call):
                    found[str(path.relative_to(ROOT)), where] = call.lineno
    return found


def _calls(tree: ast.AST, where: tuple[str, ...] = ()):
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.Call):
            yield ".".join(where), node
        inner = (*where, node.name) if isinstance(node, (ast.FunctionDef, ast.ClassDef)) else where
        yield from _calls(node, inner)


def test_nothing_else_writes_files():
    found = _found()
    assert {f"{file}:{line} {where}" for (file, where), line in found.items() if (file, where) not in ALLOWED} == set()
    assert set(ALLOWED) - set(found) == set(), "these write nothing any more: take them off the list"


def left(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


def test_a_file_has_its_mode_from_the_beginning_and_replaces_the_old_one(tmp_path):
    path = tmp_path / "deep" / "secret"
    atomic_file.write(path, b"one")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600 and stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    atomic_file.write(path, "two", 0o644)
    assert path.read_text() == "two" and stat.S_IMODE(path.stat().st_mode) == 0o644
    assert not atomic_file.create(path, "three") and path.read_text() == "two"
    assert atomic_file.create(tmp_path / "new", "made") and left(tmp_path) == ["deep", "new"]


def test_a_write_cut_short_goes_on_and_at_the_end_of_the_disk_keeps_the_old_file(tmp_path, monkeypatch):
    path, real = tmp_path / "record", os.write
    monkeypatch.setattr(os, "write", lambda number, body: real(number, bytes(body)[:3]))
    atomic_file.write(path, b"0123456789")
    assert path.read_bytes() == b"0123456789"

    room = [4]

    def fills_up(number, body):
        if not room[0]:
            raise OSError(errno.ENOSPC, "No space left on device")
        room[0] -= (taken := min(room[0], len(body)))
        return real(number, bytes(body)[:taken])

    monkeypatch.setattr(os, "write", fills_up)
    with pytest.raises(OSError) as told:
        atomic_file.write(path, b"abcdefghij")
    assert told.value.errno == errno.ENOSPC and told.value.filename == str(path)
    assert path.read_bytes() == b"0123456789" and left(tmp_path) == ["record"]

    room[0] = 4
    with pytest.raises(OSError):
        atomic_file.append(path, b"a line too long\n")
    assert path.read_bytes() == b"0123456789", "nothing of it is left"


def _limited(program: str, folder: Path, most: int) -> subprocess.CompletedProcess[str]:
    """As a process whose files may have `most` bytes: the kernel takes a part, then says EFBIG."""
    return subprocess.run(
        [sys.executable, "-B", "-c", program, str(folder)],  # The limit would truncate a new bytecode file.
        capture_output=True,
        text=True,
        timeout=60,
        cwd=ROOT,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (most, most)),
    )


def test_a_limit_of_the_kernel_is_an_error_and_the_old_file_stays(tmp_path):
    (tmp_path / "kept").write_bytes(b"old")
    program = """
import sys; from pathlib import Path; from nova0.system import atomic_file
try:
    atomic_file.write(Path(sys.argv[1]) / "kept", bytes(10_000))
except OSError as error:
    print(atomic_file.is_full(error), error)
"""
    done = _limited(program, tmp_path, 4096)
    assert done.stdout.startswith("True") and "kept" in done.stdout, done.stderr
    assert (tmp_path / "kept").read_bytes() == b"old" and left(tmp_path) == ["kept"]


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("unshare") is None, reason="needs root, for a small tmpfs")
def test_on_a_disk_that_is_full_the_old_file_stays(tmp_path):
    program = """
import sys; from pathlib import Path; from nova0.system import atomic_file
folder = Path(sys.argv[1])
atomic_file.write(folder / "kept", b"old")
try:
    atomic_file.write(folder / "kept", bytes(1 << 20))
except OSError as error:
    print(error)
print((folder / "kept").read_bytes(), sorted(p.name for p in folder.iterdir()))
"""
    script = 'mount -t tmpfs -o size=64k none "$1" && exec "$2" -c "$3" "$1"'
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", str(tmp_path), sys.executable, program],
        capture_output=True,
        text=True,
        timeout=60,
        cwd=ROOT,
    )
    assert "No space left on device" in done.stdout and done.stdout.endswith("b'old' ['kept']\n"), done.stderr


def test_a_folder_is_closed_at_once_also_under_gevents_patches(tmp_path):
    """Else its number is in gevent's table for a while, and a thread that gets the same fails to close its own."""
    program = (
        "from gevent import monkey; monkey.patch_all()\n"
        "import gevent, os, pathlib; from nova0.system import atomic_file\n"
        "gevent.sleep(0); before = os.listdir('/proc/self/fd'); atomic_file.sync_folder(pathlib.Path('.'))\n"
        "assert os.listdir('/proc/self/fd') == before"
    )
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
