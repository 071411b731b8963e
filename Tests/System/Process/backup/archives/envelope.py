#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""envelope.py encrypt|decrypt PASSPHRASE, or unseal KEY_FILE...: BackupFormat.md with PyNaCl, as a filter."""

import hashlib
import io
import os
import struct
import sys
from pathlib import Path

import nacl.bindings as sodium
import nacl.pwhash
import nacl.secret

MAGIC = b"holdfast-encrypted-backup-1\n"
BOX = 65536 + 17
PASSPHRASE = sys.argv[2].encode()


def decrypt(data):
    sealed, header, boxes = data[28:138], data[138:162], data[162:]
    passes, kibibytes = struct.unpack("<II", sealed[14:22])
    wrapping = nacl.pwhash.argon2id.kdf(32, PASSPHRASE, sealed[22:38], passes, kibibytes << 10)
    return open_stream(nacl.secret.SecretBox(wrapping).decrypt(sealed[38:]), header, boxes)


def product(left, right):
    result = 0
    for bit in range(8):
        result ^= left * (right >> bit & 1)
        left = left << 1 ^ 0x11B * (left >> 7)
    return result


def combine(shares):
    secret = bytes(32)
    for point, share in shares.items():
        weight = 1
        for other in shares.keys() - {point}:
            weight = product(weight, next(q for q in range(256) if product(q, other ^ point) == other))
        secret = bytes(total ^ product(byte, weight) for total, byte in zip(secret, share, strict=True))
    return secret


def unseal(data):
    assert data[:28] == b"holdfast-encrypted-backup-2\n"
    assert hashlib.blake2b(data[:-32], digest_size=32).digest() == data[-32:]
    keys = dict(sodium.crypto_sign_seed_keypair(Path(path).read_bytes()) for path in sys.argv[2:])
    end = 30 + int.from_bytes(data[28:30], "little")
    holders = io.BytesIO(data[68 + int.from_bytes(data[66:68], "little") : end])
    while group := holders.read(3):
        shares = {}
        for point in range(1, group[2] + 1):
            public, box = holders.read(32), holders.read(80)
            if public in keys:
                secret = sodium.crypto_sign_ed25519_sk_to_curve25519(keys[public])
                shares[point] = sodium.crypto_box_seal_open(box, sodium.crypto_scalarmult_base(secret), secret)
        if len(shares) >= group[1]:
            return open_stream(combine(shares), data[end : end + 24], data[end + 24 : -32])
    sys.exit("too few keys")


def open_stream(key, header, boxes):
    state = sodium.crypto_secretstream_xchacha20poly1305_state()
    sodium.crypto_secretstream_xchacha20poly1305_init_pull(state, header, key)
    pull = sodium.crypto_secretstream_xchacha20poly1305_pull
    return b"".join(pull(state, boxes[start : start + BOX])[0] for start in range(0, len(boxes), BOX))


def encrypt(archive):
    """Encrypt with the cheapest key derivation."""
    key, salt = os.urandom(32), os.urandom(16)
    box = nacl.secret.SecretBox(nacl.pwhash.argon2id.kdf(32, PASSPHRASE, salt, 1, 8192)).encrypt(key)
    state = sodium.crypto_secretstream_xchacha20poly1305_state()
    output = MAGIC + b"mesh-sealed-1\n" + struct.pack("<II", 1, 8) + salt + bytes(box)
    output += sodium.crypto_secretstream_xchacha20poly1305_init_push(state, key)
    for start in range(0, len(archive) + 1, 65536):
        message = archive[start : start + 65536]
        output += sodium.crypto_secretstream_xchacha20poly1305_push(
            state, message, tag=0 if len(message) == 65536 else 3
        )
    return output


sys.stdout.buffer.write(
    {"encrypt": encrypt, "decrypt": decrypt, "unseal": unseal}[sys.argv[1]](sys.stdin.buffer.read())
)
