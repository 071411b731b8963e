#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""envelope.py encrypt|decrypt PASSPHRASE: the envelope of BackupFormat.md with PyNaCl, as a filter."""

import os
import struct
import sys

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
    state = sodium.crypto_secretstream_xchacha20poly1305_state()
    sodium.crypto_secretstream_xchacha20poly1305_init_pull(
        state, header, nacl.secret.SecretBox(wrapping).decrypt(sealed[38:])
    )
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


sys.stdout.buffer.write({"encrypt": encrypt, "decrypt": decrypt}[sys.argv[1]](sys.stdin.buffer.read()))
