"""Builds the release files from a wheel. scripts/package runs this in an environment that has the wheel installed.

The program is a virtual environment in /usr/lib/nova0 with binary wheels of its dependencies, because Debian's versions
are too old. libvirt's Python module comes from Debian.
"""

from __future__ import annotations

import argparse
import gzip
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import container_image
import repository

from nova0 import __version__
from nova0.cli import manual
from nova0.cli.commands import completion
from nova0.cli.machine import unit
from nova0.host.image import tiny
from nova0.host.image.tiny.packages import CannotBuild
from nova0.host.virt.libvirt import apparmor

REPO = Path(__file__).resolve().parents[2]
PREFIX, STATE = "usr/lib/nova0", Path("/var/lib/nova0")
RELEASES = {"12": (11, 36), "13": (13, 41)}  # Debian's release -> the minor versions of its Python and its glibc
ARCHITECTURES = {
    "amd64": ("x86_64", "qemu-system-x86", "ovmf, "),
    "arm64": ("aarch64", "qemu-system-arm, qemu-efi-aarch64, ipxe-qemu, seabios", ""),
}
LAUNCHER = f"#!/{PREFIX}/bin/python\nimport sys\n\nfrom nova0.cli.main import main\n\nsys.exit(main())\n"


def main() -> None:
    own_arch = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    parser = argparse.ArgumentParser(prog="scripts/package")
    parser.add_argument("wheel", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--release", choices=list(RELEASES))
    parser.add_argument("--arch", choices=list(ARCHITECTURES), default=own_arch)
    parser.add_argument("--tiny", type=Path)
    parser.add_argument("--output", type=Path, default=REPO / "dist")
    parser.add_argument("--repository", type=Path)
    parser.add_argument("--key")
    parser.add_argument("--image", action="store_true")
    parser.add_argument("--only-image", action="store_true")
    args = parser.parse_args()
    if bool(args.repository) != bool(args.key):
        parser.error("--repository and --key need each other")
    if args.only_image and (args.release or args.tiny or args.repository):
        parser.error("--only-image builds no package, so it cannot be combined with --release, --tiny or --repository")
    wants_image = args.image or args.only_image
    if wants_image and args.arch != own_arch:
        parser.error(f"the image for {args.arch} must be built on an {args.arch} machine")
    if wants_image and not shutil.which("mmdebstrap"):
        parser.error("the image needs mmdebstrap: apt-get install mmdebstrap")
    if args.tiny and not (args.tiny / "tiny.json").is_file():
        parser.error(f"--tiny: {args.tiny} has no tiny.json")
    os.umask(0o022)
    releases = [args.release] if args.release else list(RELEASES)
    packages = {one: args.output / f"nova0_{package_version(one)}_{args.arch}.deb" for one in releases}
    if args.repository:
        repository.check(args.repository, args.key, packages)
    args.output.mkdir(parents=True, exist_ok=True)
    if not args.only_image:
        build_packages(args, packages)
    if wants_image:
        build_image(args)
    if args.repository:
        repository.publish(args.repository, args.key, packages)
        print(f"{args.repository} (apt repository)")


def package_version(release: str) -> str:
    return f"{__version__.replace('.dev', '~dev')}+deb{release}"


def build_image(args: argparse.Namespace) -> None:
    print("building the container image", flush=True)
    archive = args.output / f"nova0-test_{__version__}_{args.arch}.tar"
    with tempfile.TemporaryDirectory() as work:
        root = Path(work, "root")
        add_program(root, str(args.wheel), container_image.RELEASE, args.arch)
        container_image.build(root, archive, __version__, args.arch)
    print(f"{archive} ({archive.stat().st_size / 1e6:.0f} MB)")


def build_packages(args: argparse.Namespace, packages: dict[str, Path]) -> None:
    """Build the file that `packages` names for each Debian release."""
    with tempfile.TemporaryDirectory() as work:
        image = args.tiny or tiny.build(Path(work, "tiny"), print, args.arch).manifest.parent
        for release, package in packages.items():
            print(f"building the package for Debian {release}", flush=True)
            root = Path(work, release)
            add_program(root, f"{args.wheel}[openstack,postgresql,s3]", release, args.arch)
            shutil.copytree(image, root / PREFIX / "share/tiny", copy_function=shutil.copyfile)
            (root / PREFIX / "share/tiny").chmod(0o755)
            add_system_files(root, release)
            add_control_files(root, release, args.arch)
            run("dpkg-deb", "--root-owner-group", "-Zzstd", "-z9", "--build", str(root), str(package))
            print(f"{package} ({package.stat().st_size / 1e6:.0f} MB)")


def add_program(root: Path, requirement: str, release: str, arch: str) -> None:
    """Create the virtual environment for the release's Python, which need not be installed here."""
    minor, glibc = RELEASES[release]
    machine, prefix = ARCHITECTURES[arch][0], root / PREFIX
    packages = prefix / f"lib/python3.{minor}/site-packages"
    platforms = ["manylinux2014", *(f"manylinux_2_{older}" for older in range(17, glibc + 1))]
    run(
        *(sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"),
        *("--root-user-action=ignore", "--only-binary=:all:", f"--python-version=3.{minor}", f"--target={packages}"),
        *(f"--platform={platform}_{machine}" for platform in platforms),
        requirement,
    )
    shutil.rmtree(packages / "bin")
    for origin in packages.glob("*.dist-info/direct_url.json"):  # It names the temporary directory.
        origin.unlink()
    write(prefix / "pyvenv.cfg", "home = /usr/bin\ninclude-system-site-packages = true\n")
    (prefix / "bin").mkdir()
    (prefix / "bin/python").symlink_to(f"/usr/bin/python3.{minor}")
    write(root / "usr/bin/nova0", LAUNCHER, 0o755)


def add_system_files(root: Path, release: str) -> None:
    """Add the systemd unit, the AppArmor drop-in, the shell completions and the documentation."""
    service = unit.text("/usr/bin/nova0").partition("\n")[2]
    condition = f"[Unit]\nConditionPathExists={STATE}/role.json\n"  # `nova0 up` and `nova0 join` create the file.
    write(root / "usr/lib/systemd/system/nova0.service", service.replace("[Unit]\n", condition))
    if release != "12":  # libvirt 9.0 reads no drop-ins. nova0 adds its rules to the local file when it starts.
        rules = apparmor.Rules(STATE, STATE / "images/_base").guest_rules()
        write(root / f"etc/apparmor.d/{apparmor.GUEST}.d/nova0-package", "".join(f"{rule}\n" for rule in rules))
    write(root / "usr/share/bash-completion/completions/nova0", completion.BASH.lstrip())
    write(root / "usr/share/zsh/vendor-completions/_nova0", f'#compdef nova0{completion.ZSH}_nova0 "$@"\n')
    write(root / "usr/share/fish/vendor_completions.d/nova0.fish", completion.FISH.lstrip())
    write(root / "usr/share/man/man1/nova0.1.gz", gzip.compress(man_page(manual.page()).encode(), mtime=0))
    write(root / "usr/share/doc/nova0/copyright", (REPO / "conf/debian/copyright").read_text())
    write(root / "usr/share/doc/nova0/CHANGELOG.md", (REPO / "CHANGELOG.md").read_bytes())
    write(root / "usr/share/doc/nova0/nova0.conf.sample", (REPO / "conf/nova0.conf.sample").read_text())


def add_control_files(root: Path, release: str, arch: str) -> None:
    """Fill the directory DEBIAN from conf/debian."""
    version, minor = package_version(release), RELEASES[release][0]
    control = (
        (REPO / "conf/debian/control")
        .read_text()
        .format(
            version=version,
            arch=arch,
            size_kib=sum(path.lstat().st_size for path in root.rglob("*")) // 1024,
            python=f"python3 (>= 3.{minor}), python3 (<< 3.{minor + 1})",
            emulator=ARCHITECTURES[arch][1] + (", libvirt-daemon-driver-secret" if release != "12" else ""),
            firmware=ARCHITECTURES[arch][2],
        )
    )
    conffiles = "".join(f"/{path.relative_to(root)}\n" for path in root.glob("etc/**/*") if path.is_file())
    write(root / "DEBIAN/control", control)
    write(root / "DEBIAN/conffiles", conffiles)
    for script in ("postinst", "prerm", "postrm"):
        write(root / "DEBIAN" / script, (REPO / "conf/debian" / script).read_text(), 0o755)


def man_page(markdown: str) -> str:
    """Convert the generated page docs/reference/commands.md to roff."""
    lines = [f'.TH NOVA0 1 "" "nova0 {__version__}"', ".SH NAME", r"nova0 \- a small OpenStack-compatible cloud"]
    lines += [".SH SYNOPSIS", r"\fBnova0\fR COMMAND [OPTION...]", ".SH COMMANDS"]
    in_example = False
    for line in markdown.splitlines()[3:]:
        text = r"\&" + line.replace("\\|", "\0").replace("\\", r"\e").replace("-", r"\-")
        if line == "```":
            in_example = not in_example
            lines += [".IP", ".EX"] if in_example else [".EE"]
        elif in_example:
            lines.append(text)
        elif line.startswith("## "):
            lines.append(f".SS {line[3:]}")
        elif option := re.fullmatch(r"\\&\| `(.*?)` \| (.*)\|", text):
            lines += [".TP", rf"\fB{option[1]}\fR", rf"\&{option[2]}"]
        elif not line.startswith("|"):
            lines.append(re.sub("`(.*?)`", r"\\fB\1\\fR", text) if line else ".PP")
    return "\n".join(lines).replace("\0", "|") + "\n"


def write(path: Path, content: str | bytes, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    path.chmod(mode)


def run(*command: str) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    try:
        main()
    except (CannotBuild, repository.RepositoryError, subprocess.CalledProcessError) as error:
        sys.exit(f"package: {error}")
