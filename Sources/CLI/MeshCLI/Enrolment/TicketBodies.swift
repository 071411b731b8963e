// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// Stores the public part of issued enrolment tickets, so that a server's role and groups are known
/// even if the centre lacks its certificate.
///
/// It has a file of its own because older versions refuse a further column in `tickets`.
struct TicketBodies {
    /// Each line is the signed body of one ticket, in hexadecimal.
    private static let file: String = "ticket-bodies"

    let folder: KeyDirectory

    func record(_ tickets: [Ticket]) throws {
        let added: String = tickets.map { Hex.encode($0.body) + "\n" }.joined()
        try folder.write(try folder.readOrEmpty(Self.file) + added.utf8, Self.file)
    }

    /// Tickets from an older version or from another copy of the directory are missing.
    func bySerial() throws -> [[UInt8]: Ticket] {
        let fault: String = "malformed ticket; restore the file from a backup, or delete the line"
        let tickets: [Ticket] = try folder.entries(in: Self.file, fault: fault) { line in
            Hex.decode(line).flatMap { try? Ticket(decodingBody: $0) }
        }
        return Dictionary(tickets.map { ($0.serial, $0) }) { $1 }
    }
}
