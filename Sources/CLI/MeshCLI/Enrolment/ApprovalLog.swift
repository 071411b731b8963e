// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTrust

/// A file in the key directory that lists the approvals of servers that it has signed.
///
/// Rotating the enrol key invalidates every approval that the rotation does not list. This file
/// supplies the approvals of servers that have not reached the centre yet.
struct ApprovalLog {
    /// One line for each approval: the hashes of the ticket and of the approval, in hexadecimal.
    private static let file: String = "approvals"

    let folder: KeyDirectory

    func record(_ certificate: Certificate) throws {
        guard let approval = certificate.approval else { return }
        let ticket: Digest = Allowlist.entry(of: certificate.ticket.body, for: .ticket)
        let line: String = "\(ticket) \(Allowlist.entry(of: approval.body, for: .approval))\n"
        try folder.write(try folder.readOrEmpty(Self.file) + line.utf8, Self.file)
    }

    func byTicket() throws -> [Digest: [Digest]] {
        let fault: String = "malformed approval entry; restore the file from a backup"
        let pairs: [(Digest, [Digest])] = try folder.entries(in: Self.file, fault: fault) { line in
            let hashes: [Digest] = line.split(separator: " ").compactMap { word in
                Hex.decode(word).flatMap { Digest($0) }
            }
            return hashes.count == 2 ? (hashes[0], [hashes[1]]) : nil
        }
        return Dictionary(pairs, uniquingKeysWith: +)
    }
}
