"""Starts nova0's own programs as simulated processes, and delivers signals to them."""

import errno
import fcntl
import importlib.util
import io
import os
import posix
import signal
import subprocess
import sys
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

import gevent

from tests.simulation.system import leaks
from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.process import Process, Stream

# These only read and write files, so they run for real while the virtual clock stands still.
REAL_PROGRAMS = ("qemu-img",)
PIPE_BYTES = 1 << 20
_pipe, _dup, _open, _close = posix.pipe, posix.dup, posix.open, posix.close


class Popen:
    """Replaces subprocess.Popen. A child of the test runs on the computer that its state directory belongs to."""

    __class_getitem__ = classmethod(lambda cls, _: cls)

    def __init__(self, args, *, stdin=None, stdout=None, stderr=None, env=None, cwd=None, pass_fds=(), **options):
        parent, words = KERNEL.current, [os.fspath(one) for one in args]
        environment, self.args, self._is_text = dict(os.environ if env is None else env), args, options.get("text")
        name, main, arguments = _program(words, pass_fds)
        computer = parent.computer
        if parent.parent is None and "NOVA0_STATE_PATH" in environment:
            computer = KERNEL.computer(Path(environment["NOVA0_STATE_PATH"]).parent.name)
        if not computer.is_on:
            raise OSError(errno.EHOSTDOWN, f"{computer.name} is switched off")
        self.stdin, self.stdout, self.stderr, self._outputs, stdio = None, None, None, None, []
        for number, (attribute, given) in enumerate({"stdin": stdin, "stdout": stdout, "stderr": stderr}.items()):
            if given == subprocess.PIPE:
                ours, theirs = _new_pipe()[:: 1 if number else -1]
                stream = Stream(parent, parent.hold(ours))
                setattr(self, attribute, io.BufferedReader(stream) if number else io.BufferedWriter(stream))
            elif given == subprocess.DEVNULL:
                theirs = _open(os.devnull, os.O_RDWR)
            elif given == subprocess.STDOUT:
                theirs = _dup(stdio[1])
            else:
                source = number if given is None else given if isinstance(given, int) else given.fileno()
                theirs = _dup(parent.stdio[source] if source < 3 else source)
            stdio.append(theirs)
        self._process = Process(
            f"{computer.name}/{name}",
            computer,
            main,
            arguments=arguments,
            environment=environment,
            directory=str(cwd or parent.directory),
            stdio=stdio,
        )
        self.pid = self._process.pid
        for descriptor in pass_fds:
            self._process.hold(descriptor)
        KERNEL.note(f"starts {self._process.name} {' '.join(arguments[1:])}")

    returncode = property(lambda self: self._process.returncode)

    def poll(self):
        return self.returncode

    def wait(self, timeout=None):
        with gevent.Timeout(timeout, subprocess.TimeoutExpired(self.args, timeout)):
            return self._process.exit.get()

    def communicate(self, input=None, timeout=None):
        with gevent.Timeout(timeout, subprocess.TimeoutExpired(self.args, timeout)):
            if self.stdin and not self.stdin.closed:
                self.stdin.write(input.encode() if isinstance(input, str) else input or b"")
                self.stdin.close()
            self.wait()  # The pipes are large enough for all output.
        if self._outputs is None:
            self._outputs = [stream and stream.read() for stream in (self.stdout, self.stderr)]
        return [one.decode() if self._is_text and one is not None else one for one in self._outputs]

    def send_signal(self, number):
        if self.returncode is None:
            self._process.send_signal(number)

    def terminate(self):
        self.send_signal(signal.SIGTERM)

    def kill(self):
        self.send_signal(signal.SIGKILL)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for stream in filter(None, (self.stdin, self.stdout, self.stderr)):
            stream.close()
        self.wait()


def _program(words, pass_fds):
    """Return a process's name, its main function and its `sys.argv`."""
    if words[0] == sys.executable and "-m" in words:
        module, *arguments = words[words.index("-m") + 1 :]
        name = arguments[2] if arguments[:2] == ["agent", "run"] else module.rpartition(".")[2].replace("main", "cli")
        return name, partial(exec, _code(module), {"__name__": "__main__"}), [module, *arguments]
    for name in (os.path.basename(word) for word in words):
        if name in REAL_PROGRAMS:
            return name, partial(_run_for_real, words, pass_fds), [name]
    raise FileNotFoundError(errno.ENOENT, "the simulation has no such program", words[0])


@cache
def _code(module):
    return importlib.util.find_spec(module).loader.get_code(module)


def _new_pipe():
    ends = _pipe()
    fcntl.fcntl(ends[0], fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    return ends


def _run_for_real(words, pass_fds):
    readers, writers = zip(_new_pipe(), _new_pipe(), strict=True)
    actions = [(os.POSIX_SPAWN_DUP2, one, number) for number, one in enumerate([KERNEL.current.stdio[0], *writers])]
    actions += [(os.POSIX_SPAWN_DUP2, one, one) for one in pass_fds]
    with leaks.allowed():
        pid = posix.posix_spawnp(words[0], words, {}, file_actions=actions)
    code = os.waitstatus_to_exitcode(posix.waitpid(pid, 0)[1])
    for number, reader, writer in zip((1, 2), readers, writers, strict=True):
        _close(writer)
        with suppress(BrokenPipeError):  # The parent may have died.
            os.write(number, posix.read(reader, PIPE_BYTES))
        _close(reader)
    return code


def _kill(pid, number):
    if pid and pid not in KERNEL.processes:
        raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH))
    KERNEL.processes.get(pid, KERNEL.current).send_signal(number)


def _set_handler(number, handler):
    before, KERNEL.current.handlers[number] = KERNEL.current.handlers.get(number, signal.SIG_DFL), handler
    return before


def install():
    (program := KERNEL.root / "bin/qemu-img").parent.mkdir()  # nova0 looks for it before it runs it.
    program.touch(0o755)
    subprocess.Popen = Popen
    os.kill = os.killpg = _kill
    os.getpid, os.getppid = lambda: KERNEL.current.pid, lambda: KERNEL.current.parent.pid
    os._exit, os.nice = lambda code: KERNEL.current.end(code), lambda _: 0
    os.setpriority = lambda *_: None
    signal.signal, signal.pthread_kill = _set_handler, lambda _, number: _kill(0, number)
    signal.set_wakeup_fd = lambda descriptor, **_: setattr(KERNEL.current, "wakeup_fd", descriptor)
