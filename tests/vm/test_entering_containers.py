"""Real containers are imported from the files that users bring, and entered without SSH."""

import io
import json
import os
import shlex
import subprocess
import tarfile

import pytest

from tests import oci
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import NOVA0
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, oci.needs_tools]
PCT_CONF = b"""cores: 1
memory: 96
net0: name=eth0,bridge=vmbr0,gw=192.168.1.1,ip=192.168.1.50/24,type=veth
rootfs: local-lvm:vm-101-disk-0,size=2G
startup: order=3,up=30
"""
STATIC = b"#!/bin/sh\nip link set eth0 up\nip address add 192.168.1.50/24 dev eth0\n"
ADD_USER = """echo kim:x:1000:1000::/home/kim:{} >>/etc/passwd; printf 'kim:x:1000:\\nmedia:x:44:kim\\n' >>/etc/group
mkdir -p /home/kim; cp -r /root/.ssh /home/kim; chown -R kim /home/kim"""


@pytest.fixture(scope="module")
def _lab(switch, capability_cache, tiny_image):
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="lxc")
    try:
        lab.start()
        yield lab
    finally:
        lab.end()


@pytest.fixture
def lab(_lab):
    yield _lab
    if names := _lab.servers():
        _lab.do("rm", *names)


def changed(root, target, files, programs=()):
    """Copy a root file system with other files, and with programs of this machine. None deletes a file."""
    libraries = [word for one in programs for word in subprocess.getoutput(f"ldd {one}").split() if word[0] == "/"]
    files = files | {path[1:]: open(path, "rb").read() for path in (*programs, *libraries)}  # noqa: SIM115
    with tarfile.open(root) as source, tarfile.open(target, "w") as archive:
        for member in source:
            if os.path.normpath(member.name) not in files:
                archive.addfile(member, source.extractfile(member) if member.isreg() else None)
        for name, data in files.items():
            if data is not None:
                member = tarfile.TarInfo(f"./{name}")
                member.size, member.mode = len(data), 0o755
                archive.addfile(member, io.BytesIO(data))
    return target


def outcome(lab, *words, said=""):
    done = lab._run("lab1", words, 120, said)
    return done.returncode, done.stdout, done.stderr


def test_an_import_with_a_static_address_and_no_ssh_server_is_entered_and_repaired(lab, root_filesystems, tmp_path):
    with tarfile.open(root_filesystems["exe"]) as archive:
        [dhcp] = [archive.extractfile(one).read() for one in archive if one.name.endswith("etc/configure.sh")]
    files = {
        "etc/vzdump/pct.conf": PCT_CONF,
        "etc/configure.sh": STATIC,
        "usr/sbin/dropbear": None,
        "bin/dropbear": None,
    }
    backup = changed(root_filesystems["exe"], tmp_path / "vzdump-lxc-101.tar", files)
    code, output, errors = outcome(lab, "import", str(backup), "pihole", "--exact-size", "--yes", "--json")
    assert code == 0 and "static address 192.168.1.50" in errors and "1 vCPU, 96 MiB memory, 2 GiB disk" in errors
    assert {"start_order": 3, "start_delay": 30}.items() <= json.loads(lab.do("show", "pihole", "--json")).items()
    [address] = json.loads(output)["addresses"]
    wait_until(lambda: "192.168.1.50" in lab.shell("pihole", "ip -4 address", check=False), "the container has booted")
    assert outcome(lab, "ssh", "pihole", "true")[0] == 255

    (tmp_path / "configure.sh").write_bytes(dhcp)
    lab.do("cp", tmp_path / "configure.sh", "pihole:/etc")
    assert outcome(lab, "shell", "pihole", said="echo $HOME; exit 3")[:2] == (3, "/root\n")
    lab.do("restart", "pihole")
    wait_until(lambda: address in lab.shell("pihole", "ip -4 address", check=False), "the container uses DHCP")


@pytest.mark.full
@pytest.mark.parametrize("programs", [(), ("/usr/bin/bash",)], ids=["busybox", "bash"])
def test_a_script_gets_the_same_user_and_results_as_over_ssh(lab, root_filesystems, tmp_path, programs):
    shell, name = (*programs, "/bin/sh")[0], f"box{len(programs)}"
    image = changed(
        root_filesystems["exe"], tmp_path / "box.tar", {"etc/shells": f"/bin/sh\n{shell}\n".encode()}, programs
    )
    lab.do("image", "add", image, "--name", name, "--user", "kim")
    lab.launch(name, "box")
    lab.do("exec", "--user", "root", "box", "sh", "-c", ADD_USER.format(shell) + "; echo export RC=1 >~kim/.bashrc")
    scripts = [
        'id; pwd; umask; echo "$HOME $USER $LOGNAME $SHELL $RC ${container-} ${TERM-}"; env | grep NOVA0',
        "cat; echo error >&2; exit 7",
        "(sleep 9; echo late) & echo early",
        "echo output; kill -KILL $$",
        "exit 137",
        "grep -c marker /proc/$PPID/cmdline",
    ]
    for user in ((), ("--user", "root")):
        for script in scripts:
            entered = outcome(lab, "exec", *user, "box", "sh", "-c", script, said="a\nb")
            assert entered == outcome(lab, "ssh", *user, "box", shlex.join(["sh", "-c", script]), said="a\nb")
    assert (
        "44(media)" in lab.do("exec", "box", "id") and lab.do("exec", "box", "echo", "$HOME; a  b") == "$HOME; a  b\n"
    )
    assert lab.shell("box", "echo text >/dev/stdout") == "text"
    command = shlex.join(
        [*lab.enter(lab.first), str(NOVA0), "exec", "box", "sh", "-c", "stat -c %U $(tty) >/dev/stdout"]
    )
    in_terminal = ["script", "-qec", command, os.devnull]
    assert "kim" in subprocess.check_output(in_terminal, env=lab.environment("lab1"), stdin=subprocess.PIPE, text=True)
    assert [outcome(lab, "exec", *words)[0] for words in (("box", "missing"), ("-l", "ann", "box", "id"))] == [127, 255]
    lab.do("exec", "-l", "root", "box", "sh", "-c", "echo 'LANG=\"de_DE\"' >/etc/environment")
    assert lab.shell("box", "echo $LANG") == "de_DE"
    lab.do("exec", "-l", "root", "box", "touch", "/usr/sbin/sshd")  # OpenSSH waits for background processes.
    assert lab.shell("box", "(sleep 2; echo late) & echo early") == "early\nlate"
    lab.do("stop", "box")
    assert "nova0 start box" in lab.refusal("lab1", "exec", "box", "true")
    lab.do("start", "box")
    assert "inet 10." in lab.shell("box", "ip -4 address")  # As with SSH, the command waits for the boot.


@pytest.mark.full
def test_saved_images_run(lab, tmp_path):
    image = oci.build(tmp_path)
    subprocess.run(["skopeo", "copy", "-q", f"oci:{image}", "docker-archive:one.tar:one:1"], cwd=tmp_path, check=True)
    options = ["--dest-compress-format=zstd", f"oci:{image}", "oci-archive:two.tar:localhost/two:2"]
    subprocess.run(["skopeo", "copy", "-q", *options], cwd=tmp_path, check=True)
    for name, tag in (("one", "one:1"), ("two", "two:2")):
        lab.do("image", "add", tmp_path / f"{name}.tar")
        lab.launch(tag, name)
        assert lab.shell(name, "id -un; cat index.html; ls /removed 2>/dev/null; true") == "web\nhello"


@pytest.mark.full
def test_a_program_ends_when_its_user_loses_access(lab, root_filesystems):
    lab.do("image", "add", root_filesystems["exe"], "--name", "tiny")  # RealCloud looks for this image.
    lab.launch("tiny", "box")
    command = [*lab.enter(lab.first), NOVA0, "exec", "box", "--", "sh", "-c", "echo started; exec sleep 4321"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=lab.environment("lab1"), text=True, **pipes) as session, lab.first.inside():
        assert session.stdout.readline() == "started\n"
        api = RealCloud(lab)
        [(user,)] = api.sql("SELECT id FROM user WHERE name = 'demo'")
        api.request("PATCH", f"/identity/v3/users/{user}", {"user": {"enabled": False}})
        try:
            assert session.wait(60) and "access to the server has ended" in session.stderr.read()
        finally:
            session.kill()
            api.request("PATCH", f"/identity/v3/users/{user}", {"user": {"enabled": True}})
    wait_until(lambda: "sleep 4321" not in lab.shell("box", "ps"))
