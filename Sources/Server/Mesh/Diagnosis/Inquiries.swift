// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Diagnostic requests to servers of other sites and their responses, carried as records.
struct Inquiries {
    /// The most requests that `pending` reads, including answered ones, whose records remain.
    private static let readMax: Int = 256
    /// A request for an action expires at this age, which exceeds normal clock skew.
    private static let actionAgeMaxMilliseconds: UInt64 = 300_000

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    private static func scope(of site: String) -> Scope {
        Scope(namespace: Inquiry.namespace, audience: .site(site))
    }

    /// Only the centre's servers, which may write the mesh's policies, may send requests.
    static func maySend(_ certificate: Certificate) -> Bool {
        certificate.allows(.write, NamespacePolicy.scope)
    }

    /// - Parameter action: completes the sentence "only a central server …".
    static func requireCentre(_ store: StoreReader, _ action: String) throws(MeshError) {
        if maySend(store.identity.certificate) { return }
        throw MeshError(.forbidden, "only a central server \(action); run this there")
    }

    func send(_ inquiry: Inquiry, to certificate: Certificate) async throws {
        try await write(
            Inquiry.key(to: certificate.node, by: store.identity.certificate.node), inquiry.encoded,
            of: certificate.ticket.site)
    }

    /// The latest response to this server that the other server has signed itself.
    func response(from certificate: Certificate) throws -> Inquiry.Response? {
        try response(
            of: certificate.node, to: store.identity.certificate.node, at: certificate.ticket.site)
    }

    private func response(
        of node: NodeID, to requester: NodeID, at site: String
    ) throws -> Inquiry.Response? {
        let key = try Inquiry.Response.key(of: node, to: requester)
        let state = try store.get(key, in: Self.scope(of: site))
        let own = state?.versions.first { $0.dot.author.node == node }
        return own.flatMap { try? Inquiry.Response(decoding: $0.record.body) }
    }

    /// The authorised requests to this server that have no response yet.
    func pending() throws -> [(requester: NodeID, inquiry: Inquiry)] {
        let (own, scope) = (store.identity.certificate.node, Self.scope(of: store.site))
        let states = try store.list(
            scope, prefix: Inquiry.prefix(to: own), after: nil, limit: Self.readMax)
        if states.count == Self.readMax {
            store.reportTruncation(of: "diagnostic requests", at: Self.readMax)
        }
        return try states.flatMap(\.versions).compactMap { version in
            let requester = version.dot.author.node
            guard let inquiry = try? Inquiry(decoding: version.record.body),
                try Inquiry.key(to: own, by: requester) == version.record.key,
                try store.certificates.all(of: requester).contains(where: Self.maySend)
            else { return nil }
            let now: UInt64 = store.nowMs
            let age: UInt64 = now - min(now, version.record.stamp.milliseconds)
            if inquiry.topic.isAction, age > Self.actionAgeMaxMilliseconds { return nil }
            // Only this server's own response counts, so a neighbour cannot suppress it.
            let reply = try response(of: own, to: requester, at: store.site)
            return reply?.number == inquiry.number ? nil : (requester, inquiry)
        }
    }

    func respond(to requester: NodeID, with reply: Inquiry.Response) async throws {
        try await write(
            Inquiry.Response.key(of: store.identity.certificate.node, to: requester), reply.encoded,
            of: store.site)
    }

    private func write(_ key: RecordKey, _ body: [UInt8], of site: String) async throws {
        let write = Write(.put, key, contentType: Inquiry.contentType, body: body)
        try await writer.write([write], in: Self.scope(of: site))
    }
}

extension Inquiry {
    init(_ topic: Topic, arguments: some Encodable) throws {
        self.init(
            number: .random(in: .min ... .max), topic, subject: "",
            arguments: Array(try MeshJSON.encode(arguments)))
    }

    func decodeArguments<Value: Decodable>() throws -> Value {
        do { return try MeshJSON.decode(Value.self, from: Data(arguments)) } catch {
            throw MeshError(.badJSON, "the arguments of \(topic.name) are malformed")
        }
    }
}
