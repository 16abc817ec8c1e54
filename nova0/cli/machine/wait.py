"""Replaces a foreground `nova0 up` once the cloud runs, so that the waiting process needs little memory.

Usage: python -I -S wait.py SUPERVISOR_PID PROCESS_NAME [COMMAND_LINE...]

The command line is that of `nova0 up`, and is there only for `ps` and `pgrep`. SIGINT and SIGTERM are blocked at first.
"""

import os
import signal
import sys

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
STOPPED, EXIT_STOPPED = "nova0: stopped; guests keep running. Run `nova0 up` to resume", 130


def main(supervisor: int, name: str) -> int:
    """Wait for the supervisor and return its exit code. Stop it on Ctrl-C or SIGTERM."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with open("/proc/self/comm", "w") as file:
            file.write(name)
    except OSError:
        pass
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
        return os.waitstatus_to_exitcode(os.waitpid(supervisor, 0)[1])
    except KeyboardInterrupt:
        try:
            os.kill(supervisor, signal.SIGTERM)
            os.waitpid(supervisor, 0)
        except (KeyboardInterrupt, OSError):
            pass
    print(STOPPED, file=sys.stderr)
    return EXIT_STOPPED


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), sys.argv[2]))
