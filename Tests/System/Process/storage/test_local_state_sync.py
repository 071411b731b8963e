# SPDX-License-Identifier: Apache-2.0
"""mesh.sqlite-notes commits by removing its journal, so a power cut undoes the commit until the folder is synced."""

import re

from harness import eventually


def test_a_commit_syncs_the_folder_after_removing_the_journal(sandbox, mesh):
    server = mesh.join("centre")
    server.start()
    trace, log = sandbox.path / "trace", sandbox.path / "strace.log"
    options = ["-ff", "-y", "--trace=unlink,unlinkat,fsync,fdatasync", f"--output={trace}"]
    tracer = sandbox.spawn("/usr/bin/strace", *options, f"--attach={server.process.pid}", log=log)
    eventually(lambda: "attached" in log.read_text(), "strace")
    # The server notes the time of a backup.
    server.ctl("backup", sandbox.path / "backup")
    server.stop()
    tracer.wait()
    threads = [path.read_text() for path in sandbox.path.glob("trace.*")]
    following = [call for calls in threads for call in re.findall(r'notes-journal".* = 0\n(.*)', calls)]
    assert following
    for call in following:
        assert re.match(rf"f(data)?sync\(\d+<{re.escape(str(server.data.resolve()))}>\)", call), call
