"""Puts the `overlane` program into the wheel, and tags the wheel for that program's platform and for any Python.

Cargo compiles the program with the profile OVERLANE_WHEEL_PROFILE, `release` by default. `scripts/dist` supplies a
finished program instead, with OVERLANE_WHEEL_PROGRAM, OVERLANE_WHEEL_PLATFORM and OVERLANE_WHEEL_VERSION.
OVERLANE_WHEEL_NOTICES names that program's third-party notices, or is `none` for a wheel that is only tested.
"""

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).parents[2]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]
NOTICES = "THIRD-PARTY-NOTICES"


def package_version() -> str:
    return os.environ.get("OVERLANE_WHEEL_VERSION") or str(WORKSPACE["version"])


def compile_program() -> str:
    remedy = f"install Rust {WORKSPACE['rust-version']} or newer and a C compiler, or install a prebuilt wheel"
    if not (cargo := shutil.which("cargo")):
        raise SystemExit(f"overlane: cargo is not on the path; {remedy}")
    profile = os.environ.get("OVERLANE_WHEEL_PROFILE") or "release"
    program = ["--package=overlane-node", "--bin=overlane"]
    options = ["--locked", *program, f"--profile={profile}", "--message-format=json-render-diagnostics"]
    built = subprocess.run([cargo, "build", *options], cwd=ROOT, stdout=subprocess.PIPE)
    if built.returncode:
        raise SystemExit(f"overlane: cargo failed for the reason above; if a tool is missing or too old, {remedy}")
    reports = (json.loads(line) for line in built.stdout.splitlines() if line.startswith(b"{"))
    return next(str(report["executable"]) for report in reports if report.get("executable"))


def write_notices(folder: str) -> str:
    path = os.path.join(folder, NOTICES)
    if subprocess.run([sys.executable, ROOT / "packaging/notices.py", path]).returncode:
        raise SystemExit("overlane: cannot collect the third-party notices; OVERLANE_WHEEL_NOTICES=none omits them")
    return path


def own_platform() -> str:
    # Python's own tag on macOS may promise two architectures.
    if platform.system() == "Darwin":
        return f"macosx_11_0_{platform.machine()}"
    return re.sub(r"[-.]", "_", sysconfig.get_platform())


class Program(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        program = os.environ.get("OVERLANE_WHEEL_PROGRAM") or compile_program()
        build_data["shared_scripts"] = {program: "overlane.exe" if program.endswith(".exe") else "overlane"}
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{os.environ.get('OVERLANE_WHEEL_PLATFORM') or own_platform()}"
        self.scratch = tempfile.TemporaryDirectory()
        notices = os.environ.get("OVERLANE_WHEEL_NOTICES") or write_notices(self.scratch.name)
        if notices != "none":
            build_data["force_include"][notices] = f"overlane-{self.metadata.version}.dist-info/licenses/{NOTICES}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.scratch.cleanup()
