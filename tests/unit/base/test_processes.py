"""Reading real processes from /proc."""

import os
import shutil
import subprocess

import pytest

from weave_cli.base import processes


def test_a_process_with_an_odd_name(tmp_path):
    program = shutil.copy("/bin/cat", tmp_path / "a) b")
    arguments = [os.fsdecode(b"\\xff"), "-", ""]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(arguments, executable=program, env={"A": "b=c"}, bufsize=0, **pipes) as child:
        child.stdin.write(b".")
        child.stdout.read(1)  # it has started
        process = processes.PROC / str(child.pid)
        assert process in processes.list_processes()
        assert processes.read_name(process) == "a) b"
        assert processes.read_arguments(process) == arguments
        assert processes.read_environment(process) == {"A": "b=c"}
        assert 0 <= processes.read_age(process) < processes.read_age(processes.PROC / "self")
        assert f"pipe:[{os.fstat(child.stdin.fileno()).st_ino}]" in processes.list_open_files(process)
    assert processes.list_open_files(process) == set()
    with pytest.raises(FileNotFoundError):
        processes.read_name(process)


def test_processes_are_listed_by_pid(tmp_path):
    for name in ("10", "9", "self"):
        (tmp_path / name).mkdir()
    assert processes.list_processes(tmp_path) == [tmp_path / "9", tmp_path / "10"]
    assert processes.list_processes(tmp_path / "missing") == []
