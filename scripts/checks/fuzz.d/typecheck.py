"""Type-checks every fuzz target against the libraries that clippy has checked, and checks the fuzzers' lock file.

Cargo would check all those libraries again for the fuzzers' workspace, so this calls rustc itself. A target gets only
the dependencies that its manifest declares, but with the product's features. Arguments replace clippy's selection.
"""

import json
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

FUZZERS = ["--manifest-path=fuzz/Cargo.toml", "--locked", "--quiet"]
STALE = "fuzz/Cargo.lock is out of date; run `scripts/checks/fuzz lock`"


def cargo(arguments: list[str], failure: str) -> list[Any]:
    done = subprocess.run(["cargo", *arguments], stdout=subprocess.PIPE)
    if done.returncode:
        sys.exit(f"fuzz: {failure}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def locked(path: str) -> set[tuple[str, str]]:
    return {(package["name"], package["version"]) for package in tomllib.loads(Path(path).read_text())["package"]}


def check_versions() -> None:
    product = locked("Cargo.lock")
    if differing := dict(locked("fuzz/Cargo.lock") - product).keys() & dict(product).keys():
        sys.exit(f"fuzz: the product has other versions of {', '.join(sorted(differing))}, so {STALE}")


def checked_libraries(verb: str, *arguments: str) -> dict[str, Path]:
    """Maps package ids to metadata files. A library that a macro or a build script uses also has an rlib."""
    reports = cargo([verb, "--message-format=json-render-diagnostics", *arguments], f"cargo {verb} failed")
    return {
        report["package_id"]: Path(report["filenames"][0])
        for report in reports
        if report["reason"] == "compiler-artifact"
        and report["target"]["kind"] == ["lib"]
        and not report["profile"]["test"]
        and all(name.endswith(".rmeta") for name in report["filenames"])
    }


def compiles(target: Any, version: str, dependencies: list[Any], libraries: dict[str, Path]) -> bool:
    command = ["rustc", target["src_path"], f"--edition={target['edition']}", "--emit=metadata", "--cfg=fuzzing"]
    for dependency in dependencies:
        if not (library := libraries.get(dependency["pkg"])):
            sys.exit(f"fuzz: {target['name']} needs {dependency['name']}, which is no library that clippy has checked")
        command += [f"--extern={dependency['name']}={library}", f"-Ldependency={library.parent}"]
    environment = os.environ | {"CARGO_PKG_VERSION": version}
    with tempfile.TemporaryDirectory() as out:
        return subprocess.run([*command, "--out-dir", out], env=environment).returncode == 0


def main() -> None:
    check_versions()
    [metadata] = cargo(["metadata", "--format-version=1", "--filter-platform=host-tuple", *FUZZERS], STALE)
    # With the lint arguments of .ci/run, clippy repeats none of its work.
    selection = sys.argv[1:] or ["--workspace", "--all-targets"]
    libraries = checked_libraries("clippy", "--quiet", *selection, "--", "-D", "warnings")
    # Nothing is linked, so any file can replace libFuzzer's C++ code.
    os.environ["CUSTOM_LIBFUZZER_PATH"] = "./Cargo.toml"
    target_dir = os.environ.get("CARGO_TARGET_DIR", "target")
    libraries |= checked_libraries("check", *FUZZERS, "--package=libfuzzer-sys", f"--target-dir={target_dir}")

    declared = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    results = {
        os.path.relpath(target["src_path"]): compiles(target, package["version"], declared[package["id"]], libraries)
        for package in metadata["packages"]
        if package["id"] in metadata["workspace_members"]
        for target in package["targets"]
    }
    sources = sorted(map(str, Path().glob("crates/*/fuzz/fuzz_targets/*.rs")))
    if failed := [source for source in sources if not results.get(source)]:
        sys.exit(f"fuzz: these targets do not compile, or are not in their manifests: {', '.join(failed)}")
    print(f"fuzz: {len(sources)} targets type-check")


if __name__ == "__main__":
    main()
