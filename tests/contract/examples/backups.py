from contextlib import contextmanager


@contextmanager
def missing_repository(lab):
    place = lab.controller.folder / "unmounted"
    plan = lab.controller.json("backup-plan", "add", "--all", "--to", str(place))
    (place / "repository.json").unlink()
    lab.admin.call("POST", f"/nova0/v1/cloud-backup-plans/{plan['id']}/run", {"backup_job": {"kind": "backup"}})
    yield "has no repository"
    lab.controller.run("backup-plan", "rm", plan["id"])


FAULTS = {"cloud_backups": missing_repository}
