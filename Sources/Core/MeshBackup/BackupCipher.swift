// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// The envelopes of encrypted backups. `Documentation/Internals/BackupFormat.md` specifies them.
package enum BackupCipher {
    /// Starts a backup whose key is encrypted under a passphrase.
    package static let passphraseMagic: [UInt8] = Array("holdfast-encrypted-backup-1\n".utf8)
    /// Starts a backup with a `BackupSeal`.
    package static let sealMagic: [UInt8] = Array("holdfast-encrypted-backup-2\n".utf8)
    /// What the first bytes of every envelope have in common, in this and later formats.
    package static let family: [UInt8] = Array("holdfast-encrypted-backup-".utf8)
    /// The length of every message but the last, which is shorter.
    static let messageByteCount = 1 << 16
    /// The size of the stream key once `PassphraseBox` has encrypted it.
    package static let wrappedKeyByteCount = 110

    /// Encrypts an archive in pieces of any size.
    package struct Encryptor {
        /// The random key of this backup, with which its writer reads it back.
        package private(set) var key: [UInt8] = []
        private var stream: SecretStream
        private var preamble: [UInt8] = []
        private var pending: [UInt8] = []
        private var checksum: RunningHash?

        package init(passphrase: [UInt8]) throws {
            stream = SecretStream(generating: &key)
            let wrappedKey: [UInt8] = try PassphraseBox.encrypt(key, under: passphrase)
            preamble = passphraseMagic + wrappedKey + stream.header
        }

        /// - Parameter seal: seals the key that it is given.
        package init(seal: ([UInt8]) throws -> BackupSeal) rethrows {
            stream = SecretStream(generating: &key)
            var writer = WireWriter()
            writer.medium(try seal(key).encoded)
            preamble = sealMagic + writer.bytes + stream.header
            checksum = RunningHash()
        }

        package mutating func encrypt(_ bytes: [UInt8]) -> [UInt8] {
            var (output, rest) = (preamble, (pending + bytes)[...])
            while rest.count >= messageByteCount {
                output += stream.encrypt(Array(rest.prefix(messageByteCount)), isFinal: false)
                rest = rest.dropFirst(messageByteCount)
            }
            (preamble, pending) = ([], Array(rest))
            checksum?.update(output[...])
            return output
        }

        /// Returns the end of the output.
        package mutating func finish() -> [UInt8] {
            let output: [UInt8] = preamble + stream.encrypt(pending, isFinal: true)
            checksum?.update(output[...])
            return output + (checksum?.finish().bytes.array ?? [])
        }
    }

    /// Decrypts a stream's header and messages in pieces of any size. It returns only
    /// authenticated bytes.
    package struct Decryptor {
        private static let boxByteCount = messageByteCount + SecretStream.overhead

        private let key: [UInt8]
        private var stream: SecretStream?
        private var pending: [UInt8] = []

        package init(key: [UInt8]) { self.key = key }

        package mutating func decrypt(_ bytes: [UInt8]) throws(BackupError) -> [UInt8] {
            var (output, rest) = ([UInt8](), (pending + bytes)[...])
            if stream == nil, rest.count >= SecretStream.headerByteCount {
                let header = Array(rest.prefix(SecretStream.headerByteCount))
                stream = SecretStream(key: key, header: header)
                rest = rest.dropFirst(header.count)
            }
            while rest.count >= Self.boxByteCount {
                guard let box = stream?.decrypt(Array(rest.prefix(Self.boxByteCount))), !box.isFinal
                else { throw .corrupt("a block fails authentication") }
                output += box.message
                rest = rest.dropFirst(Self.boxByteCount)
            }
            pending = Array(rest)
            return output
        }

        /// Call at the end of the input. Returns the end of the archive.
        package mutating func finish() throws(BackupError) -> [UInt8] {
            guard stream != nil, !pending.isEmpty else { throw .truncated }
            guard let box = stream?.decrypt(pending), box.isFinal else {
                throw .corrupt("its last block is truncated or fails authentication")
            }
            return box.message
        }
    }
}
