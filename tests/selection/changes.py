"""Asks git which files have changed, and for the number that rotates the remaining tests."""

import subprocess
from pathlib import Path

RECENT_COMMITS = 30


class History:
    """The history of a checkout. A shallow clone and a tree without git give less information, but no error."""

    def __init__(self, directory: Path):
        self._directory = directory
        self._has_git = (directory / ".git").exists()

    def _git(self, *words) -> list[str]:
        if not self._has_git:
            return []
        command = ["git", "-c", "core.quotePath=false", *words]
        done = subprocess.run(command, cwd=self._directory, capture_output=True, text=True)
        return done.stdout.splitlines() if done.returncode == 0 else []

    def commit(self, name) -> str | None:
        return next(iter(self._git("rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}")), None)

    def committed_text(self, path) -> str:
        """Return the contents of a file in the current commit, or an empty string if git does not have it."""
        return "\n".join(self._git("show", f"HEAD:{path.relative_to(self._directory)}"))

    def base(self) -> tuple[str | None, str]:
        """Return the commit after which changes count, and the reason for that choice."""
        for branch in ("origin/main", "main"):
            landed = next(iter(self._git("merge-base", "HEAD", branch)), None)
            if landed and landed != self.commit("HEAD"):
                return landed, f"the last commit shared with {branch}"
        recent = self._git("rev-list", "--first-parent", f"--max-count={RECENT_COMMITS + 1}", "HEAD")
        if not recent:
            return None, "this tree has no history"
        return recent[-1], f"the last landing is unknown, so the {len(recent) - 1} most recent commits count"

    def changed(self, base) -> dict[str, int]:
        """Return the age of each file's last change after `base`. The newest commit or uncommitted change has age 0."""
        uncommitted = self._git("diff", "--name-only", "HEAD") + self._git("ls-files", "--others", "--exclude-standard")
        ages = dict.fromkeys(uncommitted, 0)
        age = -1
        log = self._git("log", "--no-merges", "--name-only", "--format=tformat:/", f"{base}..HEAD") if base else []
        for line in log:
            if line == "/":
                age += 1
            elif line:
                ages.setdefault(line, age)
        return ages

    def rotation(self) -> int:
        """Return the number of commits. A shallow clone cannot count them, and uses the commit's hash instead."""
        if self._git("rev-parse", "--is-shallow-repository") == ["true"]:
            return int(self.commit("HEAD")[:7], 16)
        return int(next(iter(self._git("rev-list", "--count", "HEAD")), 0))
