# SPDX-License-Identifier: Apache-2.0
import socket
from collections.abc import Iterator

import pytest
from harness import Mesh, Sandbox

from .tooling.node import Node
from .tooling.till import selling


@pytest.fixture
def centre(mesh: Mesh) -> Node:
    """A central server with the register namespace `menu`."""
    node = Node(mesh, "centre")
    node.namespace("menu")
    return node


@pytest.fixture(scope="class")
def shared_mesh() -> Iterator[Mesh]:
    """Like `mesh`, but the tests of a class share it. A test outside a class has its own."""
    with Sandbox() as sandbox:
        yield Mesh(sandbox)


@pytest.fixture(scope="module")
def server() -> Iterator[Node]:
    """Like `centre`, but the tests of a module share it. Each uses keys of its own and leaves it running."""
    with Sandbox() as sandbox:
        node = Node(Mesh(sandbox), "centre")
        node.namespace("menu")
        yield node


@pytest.fixture
def till(server: Node) -> Iterator[None]:
    """`server` must keep selling, and stay under its cap of memory, throughout the test."""
    with selling(server):
        yield


@pytest.fixture
def closed_address() -> Iterator[str]:
    """A loopback address that refuses connections."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"
