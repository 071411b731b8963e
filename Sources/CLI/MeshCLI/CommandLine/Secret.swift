// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshAPI
import MeshBackup
import MeshBasics
import MeshCore
import MeshCrypto
import MeshTrust

/// What a file holds that a slip must neither publish nor replace. Of two equal secrets, such as
/// the backups of one server, the newer may take the other's place.
struct Secret: Equatable, CustomStringConvertible {
    static let token: Secret = Secret(description: "a token")
    /// Only its passphrase could tell whose it is.
    static let lockedBackup: Secret = Secret(description: "a backup under a passphrase")
    private static let suffixes: Set<Substring> = [
        "key", "secret", "pem", "token", "ticket", "backup", "tar", "sqlite",
    ]

    let description: String

    static func ticket(for server: String) -> Secret {
        Secret(description: "the ticket for \(server)")
    }

    static func backup(of server: String, mesh: String) -> Secret {
        Secret(description: "a backup of \(server) (mesh \(mesh.prefix(8)))")
    }

    /// Whether one of many files is worth opening. Under umask 077, a whole web site is private.
    static func isLikely(at path: String, isPrivate: Bool) -> Bool {
        suffixes.contains(suffix(of: path))
            || isPrivate && FileMediaType.of(path)?.hasPrefix("text/plain") != false
    }

    /// Returns nil for any other file, and for what is not a regular file or cannot be read.
    static func find(at path: String) -> Secret? {
        guard DraftFile.isRegularOrAbsent(path) else { return nil }
        // The command that sends or replaces the file reports why it cannot.
        guard let file = try? SystemFile(path), let head = try? file.read(upTo: 8 << 10, at: 0)
        else { return nil }
        if head.starts(with: BackupCipher.passphraseMagic) { return lockedBackup }
        if BackupInput.isBackup(startingWith: head) {
            return BackupInput.origin(of: file, head: head) ?? Secret(description: "a backup")
        }
        let text = String(decoding: head, as: UTF8.self).stripped
        if text.hasPrefix(TicketFile.prefix) {
            try? Sodium.start()
            // A ticket that cannot be read to its end is still a ticket.
            let whole = String(decoding: (try? file.read(upTo: 1 << 20)) ?? [], as: UTF8.self)
            let server: String? = try? TicketFile(text: whole.stripped).ticket.fullName
            return ticket(for: server ?? "an unknown server")
        }
        if text.utf8.count == 52, Base32.decode(text) != nil { return token }
        if path.split(separator: "/").last == "mesh.sqlite" {
            return Secret(description: "a server's database")
        }
        // A bare key has no format but its size: 32 bytes, and 4 more for the mesh secret's epoch.
        let isNamedKey: Bool = ["key", "secret", "pem"].contains(suffix(of: path))
        let isKey: Bool =
            PassphraseBox.isEncrypted(head) || isNamedKey && [32, 36].contains(head.count)
            || (isNamedKey || text.hasPrefix("-----BEGIN")) && text.contains("PRIVATE KEY-----")
        return isKey ? Secret(description: "a private key") : nil
    }

    /// Returns the risk of giving these files to everyone who may read `place`.
    static func risks(ofSending paths: [String], to place: String) -> [String] {
        let found: [String] = paths.compactMap { path in find(at: path).map { "\(path) (\($0))" } }
        if found.isEmpty { return [] }
        return ["every reader of '\(place)' will get \(Console.abbreviated(found))"]
    }

    private static func suffix(of path: String) -> Substring {
        path.utf8.lastIndex(of: UInt8(ascii: ".")).map { path[$0...].dropFirst() } ?? ""
    }
}
