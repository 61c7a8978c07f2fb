"""The parts of `packaging/pgo` that need no build."""

import os
import subprocess

import pytest

from harness.paths import REPOSITORY

SHARD_CRATE = "--target any -C opt-level=3 -C linker-plugin-lto"
TOOL_CRATE = "--target any -C opt-level=s"
MACRO = "--crate-type proc-macro"


def pgo(*arguments, **variables):
    command = [REPOSITORY / "packaging/pgo", *arguments]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize(("steps", "remedy"), [([], "rustup component add"), (["optimise"], "packaging/pgo train")])
def test_a_missing_input_is_reported_before_any_build(tmp_path, steps, remedy):
    result = pgo(*steps, CARGO_TARGET_DIR=str(tmp_path), LLVM_PROFDATA="true")
    assert result.returncode == 1
    assert remedy in result.stderr
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("flag", ["-Cprofile-generate=folder", "-Cprofile-use=file"])
def test_only_the_crates_of_shards_get_the_flag(flag):
    def compiled(arguments):
        return pgo("echo", *arguments.split(), CORELANE_PGO_FLAG=flag).stdout.strip()

    assert compiled(SHARD_CRATE).endswith(flag)
    assert ("linker-plugin-lto" in compiled(SHARD_CRATE)) == flag.startswith("-Cprofile-use")
    assert compiled(TOOL_CRATE) == TOOL_CRATE
    assert compiled(MACRO) == MACRO
