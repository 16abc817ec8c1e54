"""Tempest 47.0.0, which the environment of the tests has, in steps: T1, T2 and so on"""

import re
import sys

from results import DATA, FAILED, PASSED, SKIPPED, listed, not_run

LADDER = sorted(path.stem for path in DATA.glob("T*.txt"))
STEPS = [*LADDER, "sample"]  # that is what CI runs of them
_RESULT = re.compile(
    r"^\{\d+\} (?:(setUpClass|tearDownClass) \((\S+)\)|(\S+)).*? \.\.\. (ok|FAILED|SKIPPED):? ?(.*)$", re.M
)
_WORDS = {"ok": PASSED, "FAILED": FAILED, "SKIPPED": SKIPPED}


def options(choice):
    """For T4 a real S3 server, which ends with this program. Without Ceph's packages its tests are skipped."""
    if choice.unlisted or "T4" not in (choice.steps or LADDER):
        return {}
    sys.path.insert(0, str(DATA.parents[1]))
    from tests import ceph

    found = ceph.Gateway(ceph.Cluster()).image_options("images") if ceph.is_installed() else {}
    return {f"NOVA0_IMAGE__{name.upper()}": value for name, value in found.items()}


def outcomes(ids, output):
    """What befalls a class befalls each of its tests."""
    found = not_run([id.partition("[")[0] for id in ids])
    for stage, class_name, test, outcome, why in _RESULT.findall(output):
        for name in [name for name in found if name.startswith(f"{class_name}.")] if stage else [test]:
            found[name] = _WORDS[outcome], why or stage
    return found


def settings(cloud):
    """Return the text of tempest.conf for this cloud."""
    aliases = ",".join(one["alias"] for one in cloud.admin.get("network", "/extensions")["extensions"])
    template = (DATA / "tempest.conf").read_text()
    for old, new in cloud.tempest_changes:
        template = template.replace(old, new)
    return template.format(folder=cloud.folder, images=cloud.images, public=cloud.public, aliases=aliases, **cloud.auth)


def _tempest(cloud, *words):
    folder = cloud.folder
    configuration = folder / "tempest.conf"
    if not configuration.exists():
        configuration.write_text(settings(cloud))
        cloud.run("tempest", "init", folder / "tempest")
    return cloud.run("tempest", "run", "--config-file", configuration, *words, cwd=folder / "tempest")


def run(cloud, ids):
    chosen = cloud.folder / "chosen.txt"
    chosen.write_text("\n".join(ids))
    return outcomes(ids, _tempest(cloud, "--concurrency", "2", "--load-list", chosen))


def steps(cloud, choice):
    if choice.unlisted:
        every = set(re.findall(r"^tempest\.\S+$", _tempest(cloud, "--list-tests"), re.M))
        yield "unlisted", run(cloud, choice.among(sorted(every.difference(*map(listed, STEPS)))))
        return
    for step in choice.steps or LADDER:
        if ids := choice.of(step):
            yield step, run(cloud, ids)
