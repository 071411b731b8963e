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
        var tickets: [[UInt8]: Ticket] = [:]
        let bytes: [UInt8] = try folder.readOrEmpty(Self.file)
        for (index, line) in bytes.split(separator: UInt8(ascii: "\n")).enumerated() {
            guard let body = Hex.decode(String(decoding: line, as: UTF8.self)),
                let ticket = try? Ticket(decodingBody: body)
            else {
                throw Failure(
                    "\(folder.path)/\(Self.file):\(index + 1): malformed ticket; restore the file from a backup, or delete the line"
                )
            }
            tickets[ticket.serial] = ticket
        }
        return tickets
    }
}
