// SPDX-License-Identifier: Apache-2.0

import MeshBackup
import MeshBasics
import MeshCore
import MeshCrypto

/// A file or stream to restore from. It can be read once.
struct BackupInput {
    private let file: SystemFile
    /// The first bytes, which identify the format, and the encrypted key if there is one.
    private var head: [UInt8]
    private var key: [UInt8]?
    /// The mesh that the archive must belong to. Anyone can seal another to its public keys.
    private var mesh: MeshID?
    private(set) var seal: BackupSeal?

    var name: String { file.name }

    /// Whether this is a bare database, as `sqlite3` copies it.
    var isDatabase: Bool { head.starts(with: "SQLite format 3\0".utf8) }

    private var isEncrypted: Bool { head.starts(with: BackupCipher.family) }

    /// Whether a file starts as a backup of any release does.
    static func isBackup(startingWith head: [UInt8]) -> Bool {
        head.starts(with: BackupCipher.family) || head.starts(with: BackupManifest.path.utf8)
    }

    /// Whose backup a file claims to be, by its seal or its manifest; nil if these are damaged.
    static func origin(of file: SystemFile, head: [UInt8]) -> Secret? {
        if let seal = try? BackupInput(file).seal {
            return .backup(of: String(seal.label.prefix { $0 != " " }), mesh: "\(seal.meshID)")
        }
        var verifier = BackupVerifier(name: file.name)
        _ = try? verifier.consume(head)
        return (try? verifier.decodedManifest()).map { .backup(of: $0.server, mesh: $0.meshId) }
    }

    /// - Parameter key: the key of an encrypted input. Without it, call `unlock`.
    init(_ file: SystemFile, key: [UInt8]? = nil) throws {
        self.file = file
        self.key = key
        head = try file.read(upTo: BackupCipher.sealMagic.count)
        if head.isEmpty { throw Failure("\(file.name) is empty") }
        if let advice = Self.advice(for: head) { throw Failure("\(file.name) \(advice)") }
        guard isEncrypted else { return }
        do {
            if head == BackupCipher.passphraseMagic {
                _ = try take(BackupCipher.wrappedKeyByteCount)
            } else if head == BackupCipher.sealMagic {
                let length: [UInt8] = try take(2)
                seal = try BackupSeal(decoding: take(Int(length[0]) | Int(length[1]) << 8))
            } else {
                throw head.count < BackupCipher.sealMagic.count
                    ? BackupError.truncated : BackupError.newerFormat
            }
        } catch let error as BackupError { throw Failure("\(name) \(error)") }
    }

    /// Recovers the key of an encrypted input.
    mutating func unlock(keys: BackupKeys, passphraseFile: String?) throws {
        // Otherwise a forgery could take the place of a backup that a passphrase authenticates.
        guard passphraseFile == nil || head.starts(with: BackupCipher.passphraseMagic) else {
            throw Failure(
                "\(name) was made without a passphrase; if you expect that, omit --passphrase-file (the key directory's goes in $\(Passphrase.variable))"
            )
        }
        mesh = keys.namedMesh ?? seal?.meshID
        guard isEncrypted else { return }
        if let seal { return key = try keys.open(seal) }
        guard let passphrases = try Passphrase.candidates(in: passphraseFile, toOpen: name) else {
            throw Failure("\(name) is encrypted; run this on a terminal or give --passphrase-file")
        }
        let wrapped = Array(head.suffix(BackupCipher.wrappedKeyByteCount))
        do { key = try PassphraseBox.decrypt(wrapped, withOneOf: passphrases).secret } catch {
            throw BackupError.locked("\(error)")
        }
    }

    /// Reads an archive to its end. What the closures saw is valid only if this returns.
    ///
    /// - Parameter archive: gets the decrypted bytes.
    func read(
        visit: (ArchiveDecoder.Event) throws -> Void = { _ in },
        archive: ([UInt8]) throws -> Void = { _ in }
    ) throws -> BackupSummary {
        var verifier = BackupVerifier(name: name, mesh: mesh)
        var decryptor = isEncrypted ? BackupCipher.Decryptor(key: key ?? []) : nil
        func consume(_ bytes: [UInt8]) throws {
            try verifier.consume(bytes).forEach(visit)
            try archive(bytes)
        }
        do {
            try forEachChunk { try consume(decryptor?.decrypt($0) ?? $0) }
            try consume(decryptor?.finish() ?? [])
        } catch let error as BackupError { throw verifier.failure(error) }
        return try verifier.finish()
    }

    /// Checks that a sealed backup is whole, without decrypting it.
    func verifyChecksum() throws { try forEachChunk { _ in } }

    func copy(to path: String) throws {
        let copy = try SystemFile(creating: path)
        try forEachChunk { try copy.write($0) }
        try copy.synchronize()
    }

    private mutating func take(_ count: Int) throws -> [UInt8] {
        let bytes: [UInt8] = try file.read(upTo: count)
        guard bytes.count == count else { throw BackupError.truncated }
        head += bytes
        return bytes
    }

    /// Passes on the input, without the encrypted key and the checksum of an envelope.
    private func forEachChunk(_ body: ([UInt8]) throws -> Void) throws {
        var checksum: TrailingChecksum? = seal == nil ? nil : TrailingChecksum(after: head)
        var chunk: [UInt8] = isEncrypted ? try file.read(upTo: SystemFile.pieceBytes) : head
        while !chunk.isEmpty {
            try body(checksum?.strip(chunk) ?? chunk)
            chunk = try file.read(upTo: SystemFile.pieceBytes)
        }
        try checksum?.finish()
    }

    /// Returns an explanation if the input is an SQL dump or a compressed file.
    private static func advice(for head: [UInt8]) -> String? {
        if head.starts(with: "PRAGMA foreign_keys".utf8) {
            return
                "is an SQL dump, which cannot be restored; copy a database with '.backup' or 'VACUUM INTO'"
        }
        let compressors: [(tool: String, magic: [UInt8])] = [
            ("gzip", [0x1f, 0x8b]), ("zstd", [0x28, 0xb5, 0x2f, 0xfd]),
            ("xz", [0xfd] + "7zXZ".utf8), ("bzip2", Array("BZh".utf8)),
        ]
        return compressors.first { head.starts(with: $0.magic) }.map {
            "is compressed (run: \($0.tool) -dc FILE | meshctl restore - ...)"
        }
    }
}
