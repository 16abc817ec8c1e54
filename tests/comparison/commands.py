"""Records the output and the exit code of the commands. It runs as a program, in the environment of one commit.

It follows that commit's scenario of tests/compat/json_keys.py, once with JSON output and once with text.
"""

import contextlib
import json
import os
import shlex
import sys
import tempfile
from collections import Counter
from pathlib import Path

from nova0.cli import main
from tests.compat import json_keys
from tests.machine import fake_cloud

VERBS_WITH_A_NAME = ("show", "rm", "delete", "set", "stop", "start", "restart", "remove", "unset")


class Recorder(json_keys.Scenario):
    def __init__(self, controller, as_text):
        super().__init__(controller)
        self._as_text, self._counts, self.results = as_text, Counter(), {}

    def run(self, line, *, codes=(0,), **variables):
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            code = os.waitstatus_to_exitcode(os.waitpid(self.start(line, stdout, stderr, **variables), 0)[1])
            output, errors = (os.pread(one.fileno(), 1 << 24, 0).decode() for one in (stdout, stderr))
        assert codes is None or code in codes, f"`nova0 {line}` exited with {code}:\n{output}\n{errors}"
        self._counts[line] += 1
        try:
            result = json.loads(output)
        except ValueError:
            result = output.splitlines()
        self.results[f"nova0 {line} ({self._counts[line]})"] = code, result, errors.splitlines()
        return output

    def each(self, lines, **more):
        for line in map(str.strip, lines.strip().splitlines()):
            words, option = shlex.split(line), "" if self._as_text else " --json"
            for at, word in enumerate(words[:2]):
                if word in VERBS_WITH_A_NAME and words[at + 1 : at + 2] and words[at + 1][0] != "-":
                    self.run(shlex.join([*words[: at + 1], "missing", *words[at + 2 :]]) + option, codes=None)
            self.run(line + option, **more)


def record(folder, as_text):
    with fake_cloud(folder) as controller, contextlib.chdir(controller.folder):
        os.environ.clear()
        os.environ.update(controller.environment, OS_CLOUD="nova0-admin")
        recorder = Recorder(controller, as_text)
        for name in main.names() if as_text else ():
            for option in ("--help", "--unknown"):
                recorder.run(shlex.join([*name, option]), codes=None)
        json_keys.run_everything(recorder)
    return {f"{key} in the {'text' if as_text else 'JSON'} round": one for key, one in recorder.results.items()}


if __name__ == "__main__":
    folder = Path(sys.argv[1])
    (folder / "results.json").write_text(json.dumps(record(folder / "round", sys.argv[2] == "text")))
