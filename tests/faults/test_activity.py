"""The activity log of real processes: API workers, the local socket, a backup plan, a drain, a join and an eviction."""

from tests.faults.lab import tracebacks
from tests.machine import FakeMachine
from tests.waiting import wait_until


def test_operation_list_shows_the_work_of_people_and_of_the_cloud(tmp_path):
    lab1, lab2 = FakeMachine(tmp_path / "lab1", NOVA0_API__API_WORKERS="1"), FakeMachine(tmp_path / "lab2")
    try:
        lab1.run("up", "--daemon", "--port", lab1.port)
        lab1.run("launch", "tiny", "web")
        lab2.join(lab1.run("token").stdout)
        cloud = lab1.cloud()

        def records():
            return cloud.get("nova0", "/activity")["activity"]

        def has(**wanted):
            return any(one.items() >= wanted.items() for one in records())

        wait_until(lambda: has(action="host.join", subject="lab2"), records)
        plan = lab1.json("backup-plan", "add", "--all", "--to", str(tmp_path / "nas"), "--test-every", "0")
        cloud.post("nova0", f"/cloud-backup-plans/{plan['id']}/run", {"backup_job": {"kind": "backup"}})
        wait_until(lambda: has(action="cloud-backup.backup", actor="admin", result="done"), records, timeout_s=120)
        lab1.run("drain", "lab1")
        lab1.run("undrain", "lab1")
        lab1.run("drain", "lab2")
        lab1.run("evict", "lab2", "--yes", "--reason", "sold")
        wait_until(lambda: has(action="host.evict", subject="lab2", actor_kind="local", detail="sold"), records)
        assert has(action="server.boot", subject="web", actor="demo", project="demo", result="done")
        assert has(action="drain", subject="lab1", actor="admin", result="done")
        assert has(action="server.live_migrate", subject="web", actor="admin", cause="drain", result="done")
        [local] = [one for one in records() if one["actor_kind"] == "local" and one["action"] != "host.evict"]
        assert local["action"] == "backups.add" and local["actor"].endswith("@lab1")
        assert [one["kind"] for one in lab1.json("operation", "list")][:2] == ["drain", "drain"]
        assert lab1.json("operation", "list", "--all", "--limit", "2") == records()[:2]
        shown = lab1.run("operation", "list", "--all", OS_CLOUD="nova0").stdout
        assert "an administrator (drain)" in shown and "lab1" not in shown and "lab2" not in shown
        lab1.run("down")
        lab1.run("up", "--daemon")
        assert [one["action"] for one in records()].count("host.evict") == 1
        assert not tracebacks([lab1])
    finally:
        lab1.kill()
        lab2.kill()
