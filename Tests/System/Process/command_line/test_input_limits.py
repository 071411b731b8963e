# SPDX-License-Identifier: Apache-2.0
"""The limits on what meshctl is given. It runs under the cap of time and memory, while a till sells."""

import os

import pytest
from harness import ExitCode
from harness.authority import PublicAuthority

from ..tooling.till import MEMORY_KIBIBYTES, PATIENCE_SECONDS

pytestmark = pytest.mark.usefixtures("till")

TICKET = ("ticket", "create", "--site=shop")


@pytest.fixture
def meshctl(server):
    def run(*arguments):
        capped = ("/usr/bin/prlimit", f"--data={MEMORY_KIBIBYTES << 10}", server.programs / "meshctl", *arguments)
        return server.sandbox.run(*capped, check=False, env={"MESH_DATA": str(server.data)}, timeout=PATIENCE_SECONDS)

    return run


def assert_refused(result, cause):
    assert result.returncode in (ExitCode.ERROR, ExitCode.USAGE), result.stderr[:500]
    assert cause in result.stderr, result.stderr[:500]


def addresses(count):
    return [f"127.0.0.1:{port}" for port in range(1, count + 1)]


def ticket(name, flag, values):
    return [*TICKET, f"--node={name}", f"--out={name}.ticket", *(f"--{flag}={value}" for value in values)]


@pytest.mark.parametrize(
    ("limit", "command"),
    [
        (8, lambda n: ticket(f"grouped{n}", "group", (f"g{i}" for i in range(n)))),
        (16, lambda n: ticket(f"seeded{n}", "seed", addresses(n))),
        (63, lambda n: ticket("n" * n, "group", [])),
        (63, lambda n: ticket(f"member{n}", "group", ["g" * n])),
        (63, lambda n: ["ticket", "create", "--site=" + "s" * n, "--node=a", f"--out=site{n}.ticket"]),
        (63, lambda n: ["namespace", "create", "n" * n, "--audience=all", "--writers=any", "--merge=register"]),
    ],
    ids=["groups", "seeds", "server name", "group name", "site name", "namespace name"],
)
def test_a_limit_admits_its_value_and_names_itself(meshctl, limit, command):
    accepted = meshctl(*command(limit))
    assert accepted.returncode == ExitCode.SUCCESS, accepted.stderr
    assert_refused(meshctl(*command(limit + 1)), f" {limit} ")


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (["seeds", "set", *addresses(17), "--yes"], " 16 "),
        (["partition", "add", "p1=" + ",".join(addresses(5)), "--range=0000-7fff", "--out=p1.ticket"], " 4 "),
        (["erase", "menu", "--prefix=" + "k" * 513, "--yes"], " 512 "),
    ],
    ids=["seeds of the centre", "addresses of a shard", "prefix of an erasure"],
)
def test_a_change_past_a_limit_is_refused(meshctl, command, cause):
    assert_refused(meshctl(*command), cause)


def test_the_path_of_a_data_directory_leaves_room_for_the_socket(server):
    longest = server.mesh.join("deep")
    longest.data = longest.data.rename(str(longest.data).ljust(92, "p"))
    longest.start()
    assert longest.admin("GET", "/livez").status == 200
    longest.stop()
    longest.data = longest.data.rename(str(longest.data).ljust(93, "p"))
    refused = server.sandbox.run("meshd", *longest.flags, check=False, timeout=PATIENCE_SECONDS)
    assert_refused(refused, "bytes, because the admin socket")


@pytest.mark.parametrize(
    ("command", "limit", "cause"),
    [
        (["namespace", "schema", "menu"], 64 << 20, "64.0 MiB"),
        (["fleet", "diff"], 16 << 20, "16.0 MiB"),
        (["trust", "import"], 1 << 30, "1.0 GiB"),
    ],
    ids=["schema", "fleet file", "trust export"],
)
def test_a_huge_file_is_refused(server, meshctl, command, limit, cause):
    path = server.sandbox.path / "huge"
    with path.open("wb") as file:
        file.truncate(limit + 1)
    assert_refused(meshctl(*command, path), f"larger than {cause}")


def test_a_huge_package_is_refused(server, meshctl):
    control = server.sandbox.path / "package/DEBIAN/control"
    control.parent.mkdir(parents=True)
    control.parent.chmod(0o755)
    control.write_text("Package: holdfast\nVersion: 99.0.0\nArchitecture: amd64\nMaintainer: x\nDescription: x\n")
    server.sandbox.run("/usr/bin/dpkg-deb", "--build", "package")
    os.truncate(server.sandbox.path / "package.deb", (1 << 30) + 1)
    assert_refused(meshctl("upgrade", "publish", "package.deb"), "larger than 1.0 GiB")


def test_the_key_of_a_public_certificate_is_limited(server, meshctl):
    lineage = PublicAuthority(server.sandbox).issue("shop.example")
    lineage.key.write_bytes(lineage.key.read_bytes().ljust((16 << 10) + 1, b"\n"))
    assert_refused(meshctl("site", "public-certificate", "hq", *lineage.flags), "the limit is 16384")


def repeated(value, count):
    return f"a: &a {value}\nb: [{', '.join(['*a'] * (count - 1))}]"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (lambda: "[" * 1001 + "]" * 1001, "more than 1000 deep"),
        (lambda: repeated("x" * (1 << 20), 16), "exceed 16 MiB"),
        (lambda: repeated(str([1] * 1023), 1024), "more than 1048576 values"),
        (lambda: str([1] * (1 << 20)), "more than 1048576 values"),
    ],
    ids=["levels", "bytes", "values of aliases", "values"],
)
def test_yaml_is_limited_with_its_aliases_written_out(server, meshctl, text, cause):
    (server.sandbox.path / "fleet.yaml").write_text(text())
    assert_refused(meshctl("fleet", "diff"), cause)


def path_of(size):
    return "/".join(["d" * 199] * 5 + ["f" * (size - 1000)])


@pytest.mark.parametrize(
    ("limit", "release"),
    [
        (1024, lambda n: (path_of(n), [])),
        (8, lambda n: ("index.html", [f"--stage={share}%" for share in range(1, n)])),
        (64, lambda n: ("index.html", ["--stage=site:" + ",".join(f"s{i}" for i in range(n))])),
    ],
    ids=["path", "stages", "sites of a stage"],
)
def test_a_release_admits_each_limit_and_names_it(server, meshctl, limit, release):
    def publish(size):
        name, flags = release(size)
        channel = f"c{size}"
        path = server.sandbox.path / channel / name
        path.parent.mkdir(parents=True)
        path.write_text("x")
        return meshctl("content", "publish", channel, channel, *flags)

    accepted = publish(limit)
    assert accepted.returncode == ExitCode.SUCCESS, accepted.stderr
    assert_refused(publish(limit + 1), f" {limit} ")


@pytest.mark.soak
def test_a_release_of_too_many_files_is_refused(server, meshctl):
    folder = server.sandbox.path / "many"
    folder.mkdir()
    for number in range(100_001):
        (folder / str(number)).touch()
    assert_refused(meshctl("content", "publish", "many", folder), "100000")
