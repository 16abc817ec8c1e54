"""Runs cells on one cloud, and appends each result to a file."""

import json
import os
import traceback

from tests.matrix import oracle


class Results:
    """A file with one JSON object for each cell that has ended. A later line replaces an earlier one."""

    def __init__(self, path):
        self.path, self._descriptor = path, os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self._write, self._start = os.write, self.path.stat().st_size  # The simulation replaces os.write.

    def read(self, *, is_new=False):
        """Return the last result of each cell. With `is_new`, leave out the results of earlier runs."""
        lines = self.path.read_bytes()[self._start if is_new else 0 :].splitlines()
        return {one["cell"]: one for one in map(json.loads, lines)}

    def add(self, cell, outcome, seconds, finding="", story=()):
        result = {"cell": str(cell), "outcome": outcome, "s": round(seconds, 1), "finding": finding, "story": story}
        self._write(self._descriptor, f"{json.dumps(result)}\n".encode())
        details = "".join(f"\n    {line}" for line in (*story, finding)) if finding else ""
        self._write(1, f"{outcome:11} {seconds:5.1f} s  {cell}{details}\n".encode())


def run(cloud, cells, results, clock):
    """Run the cells until all have ended, or until a failure has left the cloud in a state that cannot be tidied."""
    fixture = None
    for number, cell in enumerate(cells):
        began, trial = clock(), None
        try:
            trial = oracle.Trial(cloud, cell, fixture)
            fixture = trial.run()
            if number + 1 == len(cells) or cells[number + 1].state != cell.state:
                oracle.check_silence(cloud)
            cloud.check_inside(cell)
        except Exception as error:
            finding = str(error) if isinstance(error, AssertionError) else traceback.format_exc(limit=-3)
            results.add(cell, "FAILED", clock() - began, " ".join(finding.split()), trial.story if trial else [])
            fixture = None
            try:
                cloud.delete_all_but({})
                oracle.check_silence(cloud)
                cloud.check_inside(None)
                assert not cloud.leftovers()
            except Exception:
                return
        else:
            results.add(cell, trial.outcome, clock() - began, story=trial.story)
