// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshSetup
import MeshTrust

/// Resolves the server that an operator names to its certificates. If the centre has none, as after
/// a rebuild, it falls back to the enrolment tickets that the key directory has issued.
struct ServerLookup {
    enum Match {
        case known(newest: Certificate, all: [Certificate])
        /// The tickets were all issued for one name, and there is at least one.
        case unseen([IssuedTicket])
    }

    let folder: KeyDirectory
    let client: NodeClient

    /// - Parameter subject: NAME, SITE/NAME, a node ID or the name of a ticket.
    func find(_ subject: String) async throws -> Match {
        do { return try await known(subject) } catch let problem as Problem
            where problem.status == 404
        {
            let issued: [IssuedTicket] = try folder.issuedTickets()
            if let ticket = issued.first(where: { $0.name == subject }) {
                return try await user(of: ticket)
            }
            let named: [IssuedTicket] = issued.filter { [$0.node, $0.server].contains(subject) }
            guard Set(named.map(\.site)).count == 1 else { throw problem }
            return .unseen(named)
        }
    }

    private func known(_ subject: String) async throws -> Match {
        let (newest, all) = try await folder.certificates(of: subject, from: client)
        return .known(newest: newest, all: all)
    }

    private func user(of ticket: IssuedTicket) async throws -> Match {
        let all: [Certificate] = try await PartitionClients(client).certificates(
            under: folder.root())
        let users: Set<String> = Set(
            all.filter { $0.ticket.serial == ticket.serial }.map(\.node.description))
        guard let node = users.first else { return .unseen([ticket]) }
        guard users.count == 1 else {
            throw Failure(
                "several servers joined with ticket \(ticket.name); give one of \(users.sorted().joined(separator: ", "))"
            )
        }
        do { return try await known(node) } catch let problem as Problem
            where problem.status == 404
        {
            // Only a shard that does not serve the site has the certificate.
            return .unseen([ticket])
        }
    }
}

extension IssuedTicket {
    var server: String { "\(site)/\(node)" }
}
