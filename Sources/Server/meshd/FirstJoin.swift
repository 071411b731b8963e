// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCrypto
import MeshIdentity
import MeshSetup
import MeshTrust

/// The setting `join.ticket`: enrols a server at its first start, as a container needs.
enum FirstJoin {
    private static let ticketBytesMax: Int = 131_072

    /// Reads a ticket. Container engines mount secrets read-only, readable to all and behind
    /// symbolic links, so none of these is refused.
    static func ticket(at path: String) throws -> TicketFile {
        try Sodium.start()
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw SetupError("join.ticket: \(path)", errno: errno) }
        let file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
        guard let bytes = try? file.read(upToCount: ticketBytesMax + 1),
            bytes.count <= ticketBytesMax
        else { throw SetupError("join.ticket: \(path) is empty, too large or not a file") }
        do { return try TicketFile(text: String(decoding: bytes, as: UTF8.self)) } catch {
            throw SetupError("join.ticket: \(path): \(error)")
        }
    }

    /// Joins unless the directory already belongs to a server.
    static func joinIfNew(_ directory: DataDirectory, ticket path: String) throws {
        guard !directory.isJoined else { return }
        let file: TicketFile = try ticket(at: path)
        try makePrivate(directory.path)
        let certificate: Certificate = try withExtendedLifetime(try directory.lock()) {
            try directory.join(file)
        }
        report(
            "joined '\(file.root.name)' as \(file.ticket.site)/\(file.ticket.node); destroy the ticket, because it can enrol another server under this name"
        )
        if !certificate.isApproved {
            report("waiting for approval (run: meshctl approve \(certificate.fingerprint))")
        }
    }
}
