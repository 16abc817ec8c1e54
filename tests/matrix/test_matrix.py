"""Runs the matrix, which needs an interpreter of its own."""

import hashlib
import os
import random
import signal
import subprocess
from functools import partial
from pathlib import Path

import pytest

from tests import oci
from tests.matrix import cells

pytestmark = pytest.mark.once
TOP = Path(__file__).parents[2]
SLICE_CELLS, SIMULATED_SHARDS, REAL_SHARDS = 20, 6, 8
# The matrix has found each of these bugs in this cell.
REGRESSIONS = {
    "oci/equipped/running/extend-volume": "the command failed although the volume had grown",
    "oci/equipped/running/cold-migrate": "the advice had placeholders for the share and the server",
    "oci/equipped/volume-host-down/set": "a restart left the server in ERROR instead of being refused",
    "oci/equipped/volume-host-down/restart": "the container was stopped, and could not start again",
    "oci/equipped/volume-host-down/hard-restart": "the container was killed, and could not start again",
    "oci/equipped/volume-host-down/rebuild": "the disk was erased, and the server could not start",
    "oci/equipped/volume-host-down/snapshot": "the refusal had no cause, and a volume snapshot stayed for ever",
    "oci/equipped/volume-host-down/drain": "the advice was to move a volume to the drained host",
    "oci/equipped/volume-host-down/extend-volume": "the volume stayed in error_extending",
    "oci/equipped/volume-host-down/backup-volume": "the failed attempt made the backup's name ambiguous",
    "oci/equipped/full-host/force-delete": "the volume snapshots of a deleted server stayed for ever",
    "oci/equipped/backing-up/export": "the refusal did not name the backup",
    "oci/bare/paused/drain": "the advice had a placeholder for the server",
    "vm/bare/paused/evacuate": "the advice was to start the server on its dead host",
}


def matrix(folder, *words):
    command = [TOP / "scripts/matrix", "--results", folder / "results.jsonl", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_simulated_cells_of_this_commit_pass(tmp_path):
    """The cells depend on the source, so a change of the documentation keeps them."""
    sources = sorted(path for top in ("nova0", "agents") for path in (TOP / top).rglob("*.py"))
    rng = random.Random(hashlib.sha256(b"".join(path.read_bytes() for path in sources)).digest())
    assert f"{SLICE_CELLS} cells: " in matrix(tmp_path, *rng.sample(cells.every(), SLICE_CELLS))


def test_the_bugs_that_the_matrix_has_found_stay_fixed(tmp_path):
    assert f"{len(REGRESSIONS)} cells: " in matrix(tmp_path, *REGRESSIONS)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (("--release", "193e7305"), "--release needs --real"),
        *((("--shard", shard), "--shard: expected N/M") for shard in ("x", "1", "0/2", "3/2", "1/0")),
    ],
)
def test_wrong_options_are_refused_by_name(words, error):
    done = subprocess.run([TOP / "scripts/matrix", "--list", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 2 and error in done.stderr and "Traceback" not in done.stderr


@pytest.mark.parametrize("send", [os.killpg, os.kill])
def test_an_interrupted_run_ends_quietly(tmp_path, send):
    command = [TOP / "scripts/matrix", "--results", tmp_path / "results.jsonl", "oci/bare/running/*"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    restore_sigint = partial(signal.signal, signal.SIGINT, signal.SIG_DFL)  # A background job ignores the signal.
    with subprocess.Popen(command, start_new_session=True, preexec_fn=restore_sigint, **pipes) as process:
        process.stdout.readline()
        send(process.pid, signal.SIGINT)
        output, errors = process.communicate(timeout=30)
    assert (process.returncode, errors) == (130, "matrix: interrupted; --resume continues the run\n")
    assert "FAILED" not in output and "force-delete" not in output


@pytest.mark.root
@oci.needs_tools
def test_a_few_cells_pass_with_real_containers(tmp_path):
    """The old host of an evacuated container waited 15 minutes for the volume before it removed the container."""
    assert "2 cells: " in matrix(tmp_path, "--real", "oci/equipped/crashing/backup", "oci/equipped/resizing/evacuate")


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("shard", range(1, SIMULATED_SHARDS + 1))
def test_all_cells_pass_on_the_simulated_drivers(tmp_path, shard):
    assert " cells: " in matrix(tmp_path, "--shard", f"{shard}/{SIMULATED_SHARDS}")


@pytest.mark.root
@pytest.mark.long
@pytest.mark.timeout(5400)
@oci.needs_tools
@pytest.mark.parametrize("shard", range(1, REAL_SHARDS + 1))
def test_every_pair_of_values_passes_with_real_guests(tmp_path, shard):
    assert " cells: " in matrix(tmp_path, "--real", "--pairwise", "--shard", f"{shard}/{REAL_SHARDS}")
