"""The stock `openstack` program, imported once and forked for each command: nine tenths of a command are its imports.

Run by the clients' own Python with the program's path; for another program, such as `nova`, also with a command that
imports all of it. A line of JSON comes in for each command, [words, environment], and one goes out: [status, standard
output, standard error].
"""

import contextlib
import gc
import io
import json
import logging
import os
import runpy
import signal
import sys
import tempfile
import traceback

LONGEST_S = 180


def run(program, words):
    """Its status."""
    sys.argv = [program, *words]
    try:
        runpy.run_path(program, run_name="__main__")
    except SystemExit as end:
        return end.code or 0
    return 0


def forked(program, words, environment):
    with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
        if not (child := os.fork()):
            signal.alarm(LONGEST_S)
            for number, file in enumerate((os.open(os.devnull, os.O_RDONLY), out.fileno(), err.fileno())):
                os.dup2(file, number)
            os.environ.clear()
            os.environ.update(environment)
            status = 1
            try:
                status = int(run(program, words))
            except Exception:
                traceback.print_exc()
            finally:
                sys.stdout.flush()
                sys.stderr.flush()
                os._exit(status)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        out.seek(0)
        err.seek(0)
        return status, out.read(), err.read()


def main(program, *first):
    with contextlib.redirect_stdout(io.StringIO()):
        run(program, first or ["command", "list"])  # which imports all of them
    sys.modules.pop("novaclient.shell", None)  # it takes its arguments when it is imported
    logging.root.handlers.clear()
    gc.freeze()
    for line in sys.stdin:
        print(json.dumps(forked(program, *json.loads(line))), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
