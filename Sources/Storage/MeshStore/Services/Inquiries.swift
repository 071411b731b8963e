// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Diagnostic requests to servers of other sites and their responses, carried as records.
struct Inquiries {
    let store: Store

    private static func scope(of site: String) -> Scope {
        Scope(namespace: Inquiry.namespace, audience: .site(site))
    }

    /// Whether a server may ask others: those that may write the mesh's policies, the centre's.
    private static func mayAsk(_ certificate: Certificate) -> Bool {
        certificate.allows(.write, NamespacePolicy.scope)
    }

    /// Whether this server may ask others.
    var mayAsk: Bool { Self.mayAsk(store.identity.certificate) }

    /// Asks a server.
    func ask(_ inquiry: Inquiry, to certificate: Certificate) async throws {
        try await write(
            Inquiry.key(to: certificate.node, by: store.identity.certificate.node), inquiry.encoded,
            of: certificate.ticket.site)
    }

    /// What a server has answered this one last, by its own signature.
    func answer(of certificate: Certificate) throws -> Inquiry.Answer? {
        let key = try Inquiry.Answer.key(of: certificate.node, to: store.identity.certificate.node)
        let state = try store.get(key, in: Self.scope(of: certificate.ticket.site))
        let own = state?.versions.first { $0.dot.author.node == certificate.node }
        return own.flatMap { try? Inquiry.Answer(decoding: $0.record.body) }
    }

    /// What servers ask this one that may, and it has not answered yet.
    func inquiries() throws -> [(asker: NodeID, inquiry: Inquiry)] {
        let (own, scope) = (store.identity.certificate.node, Self.scope(of: store.site))
        let states = try store.list(
            scope, prefix: Inquiry.prefix(to: own), after: nil, limit: StoreLimits.inquiries)
        return try states.flatMap(\.versions).compactMap { version in
            let asker = version.dot.author.node
            guard let inquiry = try? Inquiry(decoding: version.record.body),
                try Inquiry.key(to: own, by: asker) == version.record.key,
                try store.certificates(of: asker).contains(where: Self.mayAsk)
            else { return nil }
            // Others of the site could write there, and keep this server from answering.
            let last = try store.get(Inquiry.Answer.key(of: own, to: asker), in: scope)?.versions
                .first { $0.dot.author.node == own }
            let answer = last.flatMap { try? Inquiry.Answer(decoding: $0.record.body) }
            return answer?.number == inquiry.number ? nil : (asker, inquiry)
        }
    }

    /// Answers a server.
    func answer(_ asker: NodeID, _ answer: Inquiry.Answer) async throws {
        try await write(
            Inquiry.Answer.key(of: store.identity.certificate.node, to: asker), answer.encoded,
            of: store.site)
    }

    private func write(_ key: RecordKey, _ body: [UInt8], of site: String) async throws {
        let write = Write(.put, key, contentType: Inquiry.contentType, body: body)
        _ = try await store.write(WriteRequest(scope: Self.scope(of: site), writes: [write]))
    }
}
