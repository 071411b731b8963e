#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follows Sources/Documentation/Deploy/Containers.md with the image's entry point as PID 1 in a chroot."""

import argparse
import json
import os
import shutil
import signal
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from chroot import Container, Image
from host import TOP, add_bridge, expect, get, isolate, package_of, run, say, test_run, wait_for

PACKAGING = TOP / "tools/packaging"
YAML_TO_JSON = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"


def expect_meshd_as_init(container: Container) -> None:
    lines = Path(f"/proc/{container.pid}/status").read_text().splitlines()
    status = {line.split(":")[0]: line.split()[-1] for line in lines}
    expect("name, PID and user", (status["Name"], status["NSpid"], status["Uid"]), ("meshd", "1", "7373"))


def check_example(admin: Container, centre: Container, till: Container, secrets: Path) -> None:
    say("both servers join from read-only tickets and replicate")
    admin.run("mesh create keys --name acme --no-passphrase")
    admin.run("ticket create --keys keys --site hq --node centre --central --out centre.ticket")
    admin.run("ticket create --keys keys --site s12 --node till-1 --seed centre:7374 --out till-1.ticket")
    admin.run("mesh centre.ticket till-1.ticket", entrypoint=["chown"])
    for server in (centre, till):
        server.start()
        expect_meshd_as_init(server)
    admin.run("namespace create menu --keys keys --audience all --writers central --merge register")
    admin.run("put menu soup Tomato")
    wait_for("the record on till-1", lambda: till.run("get menu soup", entrypoint=["meshctl"]), "Tomato")
    admin.run("token create --site s12 --allow menu --out app.token")
    token = (secrets / "app.token").read_text().strip()
    read = partial(get, till.address, "/v1/records/menu/soup")
    wait_for("a read with a token", partial(read, token), (200, b"Tomato"))
    expect("a read without a token", read()[0], 401)
    for server in (centre, till):
        wait_for(f"{server.name} to be healthy", server.is_healthy)

    say("SIGHUP reloads and SIGTERM stops")
    os.kill(centre.pid, signal.SIGHUP)
    centre.wait_for_log("meshd: ready", count=2)
    expect_meshd_as_init(centre)
    expect("the exit code after SIGTERM", centre.stop(), 0)
    expect("the health of a stopped server", centre.is_healthy(), False)

    say("after SIGKILL a new container serves the volume, without its ticket or a peer")
    till.stop(signal.SIGKILL)
    (secrets / "till-1.ticket").write_text("")
    till.start()
    expect("a read after the restart", read(token), (200, b"Tomato"))
    wait_for("a partitioned server to be healthy", till.is_healthy)
    expect("the exit code after SIGTERM", till.stop(), 0)


def check_locked_stop(admin: Container, till: Container) -> None:
    # The kernel drops signals for which PID 1 has no handler, and a locked server has not started its services.
    say("SIGTERM stops a locked server")
    admin.run("ticket create --keys keys --site s12 --node till-2 --out till-2.ticket")
    admin.run("till-2.ticket till-1.ticket", entrypoint=["cp"])
    till.run("'rm -r /var/lib/mesh/*; meshctl join --sealed - < /run/secrets/ticket'", entrypoint=["sh", "-ec"])
    till.start(until="meshd: locked")
    expect("the exit code after SIGTERM", till.stop(), 0)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, help="a .deb or a folder of programs")
    arguments = parser.parse_args()
    with test_run("container", ["python3-yaml", "procps"]) as work, ExitStack() as stack:
        say("building the image")
        shutil.copy(package_of(arguments.package, work), work)
        image = Image(PACKAGING / "Containerfile", context=work, root=work / "root")
        (image.root / "etc/resolv.conf").write_text("")
        # Debian's interpreter has the python3-yaml just installed; the one running this may not.
        compose = run("/usr/bin/python3", "-c", YAML_TO_JSON, stdin=(PACKAGING / "compose.yaml").read_text())
        isolate()
        add_bridge("compose", "10.77.0.1")
        create = partial(Container, image=image, compose=json.loads(compose), project=work)
        admin = create("admin", address="10.77.0.2")
        centre = create("centre", address="10.77.0.3")
        till = create("till-1", address="10.77.0.4")
        for server in (centre, till):
            stack.callback(server.stop, signal.SIGKILL)
        check_example(admin, centre, till, work / "secrets")
        check_locked_stop(admin, till)


if __name__ == "__main__":
    main()
