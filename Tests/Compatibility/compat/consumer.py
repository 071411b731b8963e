# SPDX-License-Identifier: Apache-2.0
"""Build the package Consumer outside the checkout against a tagged clone of HEAD, and run it against meshd --dev."""

import shutil
import subprocess

from harness import TOP, Sandbox, Server


def main() -> None:
    with Sandbox() as sandbox:
        clone, package = sandbox.path / "holdfast.git", sandbox.path / "consumer"
        subprocess.run(["git", "clone", "--quiet", "--bare", "--no-tags", TOP, clone], check=True)
        subprocess.run(["git", "-C", clone, "tag", sandbox.run("meshd", "--version").stdout.strip()], check=True)
        shutil.copytree(TOP / "Tests/Compatibility/Consumer", package)
        build = ["swift", "build", "--quiet", "--disable-dependency-cache", "-debug-info-format", "none"]
        subprocess.run(build, cwd=package, env=sandbox.env | {"HOLDFAST_URL": clone.as_uri()}, check=True)
        server = Server(sandbox, "dev")
        server.start("--dev")
        read = sandbox.run(package / ".build/debug/consumer", f"http://127.0.0.1:{server.http_port}").stdout
        assert read == "tomato\n", read
        assert server.http("GET", "/v1/records/menu/soup").body == b"tomato"
    print("consumer: wrote and read through MeshClient")


if __name__ == "__main__":
    main()
