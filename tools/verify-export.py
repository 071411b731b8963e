#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""verify-export.py FILE [--mesh ID] [--root-version N]: verifies a file of 'meshctl export NS --signed' with nothing of this project.

Written from the articles RecordFormat, CommitFormat and TrustDocuments alone, on PyNaCl. Checks every certificate
up to the root document, every commit's signature and Merkle proof, and prints what is proven. Exit 1 at the first
thing that is not. With --mesh the root document must be that mesh's, else the file proves itself only.
After keys were rotated, give --root-version too: the holder of a retired key can leave the later versions out.

verify-export.py --vectors FOLDER reads the vectors of these formats, and must take and refuse what they say.
"""
import argparse
import collections
import hashlib
import json
import pathlib
import sys

from nacl.exceptions import BadSignatureError
from nacl.signing import VerifyKey

Header = collections.namedtuple("Header", "scope node life first last root")


class Refused(Exception):
    pass


def require(condition, fault):
    if not condition:
        raise Refused(fault)


def ascends(items):
    return all(one < other for one, other in zip(items, items[1:]))


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, count):
        if self.at + count > len(self.data):
            raise Refused("truncated")
        self.at += count
        return self.data[self.at - count:self.at]

    def number(self, count):
        return int.from_bytes(self.take(count), "little")

    def short(self):
        return self.take(self.number(1))

    def medium(self):
        return self.take(self.number(2))

    def long(self):
        return self.take(self.number(4))

    def varint(self):
        value = shift = 0
        while True:
            byte = self.number(1)
            value |= (byte & 0x7F) << shift
            shift += 7
            if not byte & 0x80:
                return value
            if shift > 63:
                raise Refused("a number that is too long")

    def finish(self):
        if self.at != len(self.data):
            raise Refused(f"{len(self.data) - self.at} bytes too many")


def blake(data):
    return hashlib.blake2b(data, digest_size=32).digest()


def message(label, mesh, body):
    return label.encode().ljust(32, b"\0") + mesh + len(body).to_bytes(8, "little") + body


def verify(key, signature, data, what):
    try:
        VerifyKey(key).verify(data, signature)
    except BadSignatureError:
        raise Refused(f"the signature of {what} does not verify") from None


def audience(reader):
    kind = reader.number(1)
    if kind == 0:
        return "@all"
    if kind in (1, 2):
        return ("@site/" if kind == 1 else "@group/") + reader.short().decode()
    if kind == 0xFF:
        return "*"
    raise Refused("an unknown audience")


class Root:
    """A root document in all its versions, with the list of what stands of retired keys."""

    def __init__(self, data, stands=b""):
        self.mesh, self.version, self.ever = bytes(32), 0, set()
        self.name = self.signers = self.hash = self.list_hash = None
        reader = Reader(data)
        while not self.version or reader.at < len(data):
            self.read_version(reader)
        require(not stands or blake(stands) == self.list_hash, "the list of what stands is not the root document's")
        self.stands = {stands[at:at + 32] for at in range(0, len(stands), 32)}

    def read_version(self, reader):
        body = reader.medium()
        fields = Reader(body)
        version, name, _created, threshold = fields.number(4), fields.short().decode(), fields.number(8), fields.number(1)
        roots, self.enrol, _revoke = ([fields.take(32) for _ in range(fields.number(1))] for _ in range(3))
        signed = message("MESH1 root", self.mesh, body)
        require(version == self.version + 1, "versions of the root document do not follow each other")
        self.read_signatures(reader, signed, roots, threshold)
        if version == 1:
            require(fields.take(1) == b"\0", "an unknown field of the root document")
            self.mesh = blake(signed)
        else:
            self.read_signatures(reader, signed, *self.signers)
            require(fields.take(34) == b"\1\1" + self.hash and name == self.name, "a version of another root document")
            self.list_hash = fields.take(32)
        fields.finish()
        self.version, self.name, self.signers, self.hash = version, name, (roots, threshold), blake(signed)
        self.ever.update(self.enrol)

    @staticmethod
    def read_signatures(reader, signed, keys, threshold):
        signatures = [(reader.number(1), reader.take(64)) for _ in range(reader.number(1))]
        for index, signature in signatures:
            verify(keys[index], signature, signed, "the root document")
        require(len(dict(signatures)) >= max(1, threshold), "the root document has too few signatures")

    def verify(self, key, signature, label, body, what):
        """What an enrol key has signed: one of the newest version, or an earlier one if the list names it."""
        is_listed = key in self.ever and blake(message(label, bytes(32), body)) in self.stands
        require(key in self.enrol or is_listed, f"{what} is signed by a key that is unknown or retired")
        verify(key, signature, message(label, self.mesh, body), what)


def read_certificate(data, root):
    reader = Reader(data)
    body, by_ticket, by_node = reader.medium(), reader.take(64), reader.take(64)
    fields = Reader(body)
    node, _link = fields.take(32), fields.take(32)
    ticket, enrol_key, by_enrol = fields.medium(), fields.take(32), fields.take(64)
    fields.finish()
    root.verify(enrol_key, by_enrol, "MESH1 ticket", ticket, "a ticket")
    fields = Reader(ticket)
    ticket_key, _serial = fields.take(32), fields.take(16)
    site, name, _central = fields.short().decode(), fields.short().decode(), fields.number(1)
    for _ in range(fields.number(1)):
        fields.short()
    for _ in range(fields.number(1)):
        fields.number(1), fields.short(), audience(fields)
    signed = message("MESH1 nodecert", root.mesh, body)
    if fields.number(1):
        # The operator's word for it.
        fingerprint, key, by_operator = reader.medium(), reader.take(32), reader.take(64)
        if fingerprint != blake(signed):
            raise Refused(f"{name}'s certificate has no approval of its own")
        root.verify(key, by_operator, "MESH1 approve", fingerprint, f"the approval of {name}")
    fields.finish()
    reader.finish()
    verify(ticket_key, by_ticket, signed, f"{name}'s certificate")
    verify(node, by_node, signed, f"{name}'s certificate")
    return node, f"{name}@{site}"


def root_of(present, ids, hashes, low, count):
    """The Merkle root of count leaves from low on: absent subtrees give one hash, the tree is RFC 6962's."""
    if not any(present[low:low + count]):
        return next(hashes)
    if count == 1:
        return next(ids)
    left = 1 << ((count - 1).bit_length() - 1)
    first = root_of(present, ids, hashes, low, left)
    return blake(b"\x01" + first + root_of(present, ids, hashes, low + left, count - left))


def expand(record, authors, used):
    """The record as it was hashed: on the wire its context names authors by their places in a table."""
    reader = Reader(record)
    reader.number(1), reader.number(8), reader.medium(), reader.short()
    front, count = reader.at, reader.varint()
    context = bytearray(reader.data[front:reader.at])
    for _ in range(count):
        place = reader.varint()
        if place > used[0]:
            raise Refused("authors of contexts out of order")
        used[0] = max(used[0], place + 1)
        start = reader.at
        context += authors[place]
        reader.varint()
        context += reader.data[start:reader.at]
    return record[:front] + bytes(context) + record[reader.at:]


def read_extensions(reader):
    tags = [(reader.number(1), reader.medium())[0] for _ in range(reader.number(1))]
    require(len(tags) <= 16 and ascends(tags), "extensions that are too many or out of order")
    require(all(tag >= 128 for tag in tags), "a field of a newer version that may not be passed over")


def read_record(record):
    reader = Reader(record)
    kind, _stamp, key, _part = reader.number(1), reader.number(8), reader.medium(), reader.short()
    context = [((reader.take(32), reader.number(8)), reader.varint()) for _ in range(reader.varint())]
    media_type, body = reader.short(), reader.long()
    read_extensions(reader)
    reader.finish()
    components = key.decode().split("/")
    require(len(key) <= 512 and 0 not in key and len(components) <= 16 and not {"", ".", ".."} & set(components), "a bad key")
    require(len(context) <= 4096 and ascends([life for life, _ in context]), "a context that is too long or out of order")
    require(all(1 <= sequence <= 2**62 for _, sequence in context), "a context that names no place")
    require(len(media_type) < 128 and all(32 <= byte < 127 for byte in media_type), "a bad media type")
    require(kind == 1 and len(body) <= 65536 or kind == 2 and not body, "a bad kind or body")


def read_header(header):
    """Everything that is signed of a commit; a life says in its first commit what it inherits."""
    fields = Reader(header)
    scope = fields.short().decode() + audience(fields)
    author, life = fields.take(32), fields.number(8)
    first, count = fields.number(8), fields.number(2)
    previous, root, _policy = fields.take(32), fields.take(32), fields.take(32)
    inherits = [(fields.number(8), fields.varint()) for _ in range(fields.varint())]
    if inherits and first != 1 or (first == 1) != (previous == bytes(32)):
        raise Refused("a header that contradicts itself")
    lineage = [earlier for earlier, _ in inherits]
    if len({life, *lineage}) <= len(lineage) or len(lineage) > 64 or any(earlier >> 48 == 0xFFFF for earlier in lineage):
        raise Refused("a lineage that is too long, or holds a seal or a life twice")
    if life >> 48 == 0xFFFF and (first, count, root) != (1, 1, bytes(32)):
        raise Refused("a seal with records")
    require(1 <= count <= 1024 and 1 <= first <= 2**62 - count + 1, "sequences out of range")
    require(all(1 <= through <= 2**62 for _, through in inherits), "a life of which no place is inherited")
    read_extensions(fields)
    fields.finish()
    return Header(scope, author, life, first, first + count - 1, root)


def read_commits(reader, mesh, is_counted):
    """A table of authors and the commits behind it, each as its header and the number of its records."""
    authors, used = [reader.take(40) for _ in range(reader.varint())], [0]
    commits = [read_commit(reader, mesh, authors, used) for _ in range(reader.varint() if is_counted else 1)]
    reader.finish()
    require(used[0] == len(authors), "an author that no context names")
    return commits


def read_commit(reader, mesh, authors, used):
    signed, signature = reader.medium(), reader.take(64)
    header = read_header(signed)
    count = header.last - header.first + 1
    bits = reader.take((count + 7) // 8)
    present = [bits[i // 8] >> i % 8 & 1 == 1 for i in range(count)]
    hashes = [reader.take(32) for _ in range(reader.number(2))]
    records = [expand(reader.long(), authors, used) for _ in range(sum(present))]
    where = f"commit {header.first} of {header.node.hex()[:8]} in {header.scope}"
    verify(header.node, signature, message("MESH1 commit", mesh, signed), where)
    ids = iter([blake(message("MESH1 record", mesh, record)) for record in records])
    rest = iter(hashes)
    try:
        proven = root_of(present, ids, rest, 0, count) == header.root
    except StopIteration:
        proven = False
    if not proven or next(ids, None) or next(rest, None):
        raise Refused(f"the records of {where} are not those that were signed")
    for record in records:
        read_record(record)
    return header, len(records)


def read_message(data, mesh):
    reader = Reader(data)
    log = reader.short().decode() + audience(reader), reader.take(32), reader.number(8)
    after, through = reader.number(8), reader.number(8)
    headers = [header for header, _ in read_commits(reader, mesh, is_counted=True)]
    require({header[:3] for header in headers} == {log}, "no commit, or one of another log")
    require(all(one.last < other.first for one, other in zip(headers, headers[1:])), "commits out of order")
    if through != after:
        require(after < headers[0].last and through == headers[-1].last, "a run that its commits do not span")
        require(after > 0 or headers[0].first == 1, "a log without its first commit")


def read_carried(data):
    reader = Reader(data)
    document, stands = reader.long(), reader.long()
    reader.finish()
    root = Root(document, stands)
    require(root.list_hash in (None, blake(stands)), "the list of what stands is missing")
    return root


def check_vectors(folder):
    vectors = {}
    for path in sorted(pathlib.Path(folder).glob("*.txt")):
        fields = dict(line.split(":", 1) for line in path.read_text().splitlines() if not line.startswith("#"))
        vectors[path.stem] = fields["format"].strip(), fields["expect"].strip(), bytes.fromhex(fields["bytes"])
    first, later = Root(vectors["root-ok"][2]), read_carried(vectors["root-carried-ok"][2])
    readers = {
        "record": read_record, "commit-header": read_header, "root": Root, "root-carried": read_carried,
        "commits": lambda data: read_message(data, first.mesh),
        "admission": lambda data: read_message(data, first.mesh),
        "certificate": lambda data: read_certificate(data, first),
        "certificate-later": lambda data: read_certificate(data, later),
    }
    count = wrong = 0
    for name, (kind, expect, data) in vectors.items():
        if kind not in readers:
            continue
        # The other questions of admission need a server's state.
        if kind == "admission" and expect not in ("refused bad_signature", "refused newer"):
            expect = "ok"
        try:
            readers[kind](data)
            answer = "ok"
        except (Refused, ValueError, IndexError) as error:
            answer = f"refused {error}"
        count += 1
        if (answer == "ok") != (expect == "ok"):
            print(f"{name}: {answer}; the vector says: {expect}")
            wrong += 1
    print(f"vectors: {count} read, {wrong} answered otherwise")
    return 1 if wrong else 0


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("path")
    parser.add_argument("--mesh")
    parser.add_argument("--root-version", type=int, default=1)
    parser.add_argument("--vectors", action="store_true")
    wanted = parser.parse_args()
    if wanted.vectors:
        return check_vectors(wanted.path)
    mesh, root, nodes, commits, records = None, None, {}, 0, 0
    with open(wanted.path, encoding="utf-8") as file:
        for number, line in enumerate(file, 1):
            try:
                entry = json.loads(line)
                if entry["kind"] == "mesh":
                    require(root is None, "a second root document")
                    root = Root(bytes.fromhex(entry["root"]), bytes.fromhex(entry.get("stands", "")))
                    mesh = root.mesh
                    require(root.version >= wanted.root_version, f"the root document ends at version {root.version}")
                    if wanted.mesh not in (None, mesh.hex()):
                        raise Refused(f"the file is of the mesh {mesh.hex()}")
                    print(f"mesh {root.name} {mesh.hex()}, root version {root.version}")
                elif mesh is None:
                    raise Refused("the root document does not come first")
                elif entry["kind"] == "certificate":
                    node, title = read_certificate(bytes.fromhex(entry["bytes"]), root)
                    nodes[node] = title
                elif entry["kind"] == "commit":
                    [(header, count)] = read_commits(Reader(bytes.fromhex(entry["bytes"])), mesh, is_counted=False)
                    require(header.node in nodes, "a commit's author has no certificate in the file")
                    records += count
                    commits += 1
                else:
                    raise Refused("an unknown kind of line")
            except (Refused, ValueError, KeyError, IndexError) as error:
                print(f"{wanted.path}:{number}: refused: {error}")
                return 1
    if commits == 0:
        print(f"{wanted.path}: refused: it holds no commit")
        return 1
    print(f"verified: {commits} commits, {records} records, {len(nodes)} authors")
    return 0


sys.exit(main())
