// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// A server or an unused enrolment ticket, and whether it survives a rotation of the enrol key.
///
/// The enrol key signs tickets. A rotation *keeps* a ticket valid by putting it on an allowlist.
/// With `--include`, the operator selects entries that are not kept by default.
struct EnrolmentEntry {
    /// The node ID, or the name of an unused ticket.
    let id: String
    let ticket: IssuedTicket
    /// Whether the key directory lists the ticket.
    let isRecorded: Bool
    let isKeptByDefault: Bool

    var name: String { "\(ticket.site)/\(ticket.node)" }

    /// A server is kept if the directory issued its ticket, or an earlier rotation kept it.
    init(_ certificate: Certificate, recorded: Set<Digest>, root: RootDocument) {
        let document: Digest = Allowlist.entry(of: certificate.ticket.body, for: .ticket)
        id = certificate.node.description
        ticket = IssuedTicket(certificate.ticket)
        isRecorded = recorded.contains(document)
        isKeptByDefault = certificate.isTrusted && (isRecorded || root.allowlist.contains(document))
    }

    /// An unused ticket may be stolen, so it is kept only if an earlier rotation kept it.
    init(unused ticket: IssuedTicket, root: RootDocument) {
        id = ticket.name
        self.ticket = ticket
        isRecorded = true
        isKeptByDefault = ticket.ticketHash.map(root.allowlist.contains) ?? false
    }

    /// Resolves the values of `--include` among the enrolments that are not kept by default.
    static func identifiers(of selectors: [String], among all: [EnrolmentEntry]) throws -> Set<
        String
    > {
        var chosen: Set<String> = []
        let byName: [String: [EnrolmentEntry]] = Dictionary(grouping: all, by: \.name)
        let byPrefix: [Substring: [EnrolmentEntry]] = Dictionary(grouping: all) { $0.id.prefix(8) }
        for selector in selectors {
            let matches: [EnrolmentEntry] =
                byName[selector, default: []]
                + byPrefix[selector.prefix(8), default: []].filter { $0.id.hasPrefix(selector) }
            guard !matches.isEmpty else {
                throw Failure("--include: no server or ticket is called '\(selector)'")
            }
            let ids: Set<String> = Set(matches.filter { !$0.isKeptByDefault }.map(\.id))
            guard ids.count <= 1 else {
                let names: String = ids.sorted().map { $0.prefix(8) }.joined(separator: ", ")
                throw Failure(
                    "--include: several servers or tickets are called '\(selector)'; give one of \(names)"
                )
            }
            chosen.formUnion(ids)
        }
        return chosen
    }
}
