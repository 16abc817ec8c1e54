"""The test of whether KVM works, and the driver's choice between KVM and emulation."""

import json
import platform

import pytest

from nova0.host.virt.libvirt import kvm_probe
from nova0.system import clock

pytestmark = pytest.mark.skipif(platform.machine() != "x86_64", reason="only x86-64 has a probe")
READY = """echo '{"return": {}}'"""
SUCCEEDS = f"exit {kvm_probe._EXIT_STATUS}"


def program(path, script):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return str(path)


@pytest.fixture
def probe(tmp_path, monkeypatch):
    monkeypatch.setattr(kvm_probe, "unusable", lambda: "")
    return lambda script: kvm_probe.answers(tmp_path, program(tmp_path / "qemu", script))


@pytest.mark.covers("S248")
@pytest.mark.parametrize("start", [READY, "true"], ids=["after its start", "during its start"])
def test_a_kvm_that_hangs_is_not_used(probe, monkeypatch, start):
    monkeypatch.setattr(kvm_probe, "ANSWER_S", 0.2)
    if start != READY:
        monkeypatch.setattr(kvm_probe, "STARTUP_TIMEOUT_S", 0.2)
    assert probe(f"{start}; exec sleep 600") == (False, "the KVM test timed out; emulating")


def test_a_slow_start_of_qemu_does_not_count(probe):
    assert probe(f"sleep {kvm_probe.ANSWER_S + 0.3}; {READY}; {SUCCEEDS}") == (True, "")


def test_a_slow_cpu_gets_more_time(probe, monkeypatch):
    monkeypatch.setattr(kvm_probe, "ANSWER_S", 0.01)
    uses_the_cpu = """until read -r stat < /proc/$$/stat; set -- $stat; [ ${14} -ge 20 ]; do :; done"""
    assert probe(f"{uses_the_cpu}; {READY}; sleep 0.3; {SUCCEEDS}") == (True, "")


def test_time_spent_waiting_for_a_cpu_does_not_count(probe, monkeypatch):
    waited = iter(range(10**6))
    monkeypatch.setattr(kvm_probe, "ANSWER_S", 0.01)
    monkeypatch.setattr(kvm_probe, "_queued_s", lambda pid: 10.0 * next(waited))
    assert probe(f"{READY}; sleep 0.3; {SUCCEEDS}") == (True, "")


def test_a_failure_is_reported_with_its_message(probe):
    assert probe("echo could not access KVM >&2; exit 1") == (False, "KVM fails (could not access KVM); emulating")


def test_only_a_success_is_cached_and_only_until_a_reboot(probe, tmp_path):
    cache = tmp_path / "kvm.json"
    cache.write_text(json.dumps({"boot": clock.boot_id(), "works": False, "note": kvm_probe.NO_ANSWER}))
    assert not probe("exit 1")[0]
    assert probe(SUCCEEDS) == probe("exit 1") == (True, "")
    cache.write_text(json.dumps({**json.loads(cache.read_text()), "boot": "another"}))
    assert not probe("exit 1")[0]


def test_the_emulator_is_found_where_red_hat_installs_it(tmp_path):
    assert kvm_probe.find_emulator(tmp_path, str(tmp_path)) is None
    installed = program(tmp_path / "usr/libexec/qemu-kvm", SUCCEEDS)
    assert kvm_probe.find_emulator(tmp_path, str(tmp_path)) == installed


@pytest.mark.skipif(kvm_probe.find_emulator() is None, reason="needs QEMU")
def test_real_qemu_runs_the_boot_sector():
    assert kvm_probe.probe("tcg") == (True, "")
