// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Named documents that central servers define for the whole mesh: schemas, indexes or statements.
struct Definitions: Sendable {
    private static let pageSize = 1000

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scope: Scope
    private let kind: String

    init(of kind: String, in namespace: String, _ writer: StoreWriter) {
        self.writer = writer
        self.kind = kind
        scope = Scope(namespace: namespace, audience: .all)
    }

    func all() throws -> [(name: String, document: [UInt8])] {
        var (states, page): ([KeyState], [KeyState]) = ([], [])
        repeat {
            page = try store.list(scope, prefix: [], after: page.last?.key, limit: Self.pageSize)
            states += page
        } while page.count == Self.pageSize
        return states.compactMap { state in state.value.map { ("\(state.key)", $0.record.body) } }
    }

    func state(of name: String) throws -> KeyState? {
        try store.get(try RecordKey(name), in: scope)
    }

    func document(_ name: String) throws -> [UInt8] {
        let unfilledReason: String? = store.repairs.firstFillReason(of: scope)
        guard let value = try state(of: name)?.value else {
            if let unfilledReason { throw MeshError(StoreError.notFilled(unfilledReason)) }
            throw MeshError(.notFound, "no \(kind) is defined for '\(name)'")
        }
        return value.record.body
    }

    func define(_ name: String, as document: [UInt8], contentType: String) async throws {
        try await replace([(name, document)], contentType: contentType)
    }

    func remove(_ name: String) async throws {
        _ = try document(name)
        try await write([Write(.delete, try RecordKey(name))])
    }

    /// Changes several documents in one commit. A nil document deletes that name, if it exists.
    func replace(_ documents: [(name: String, document: [UInt8]?)], contentType: String)
        async throws
    {
        let writes = try documents.compactMap { name, document in
            let key = try RecordKey(name)
            if let document { return Write(.put, key, contentType: contentType, body: document) }
            return try state(of: name)?.value == nil ? nil : Write(.delete, key)
        }
        try await write(writes)
    }

    private func write(_ writes: [Write]) async throws {
        guard Inquiries.maySend(store.identity.certificate) else {
            throw MeshError(
                .forbidden,
                "only a central server can change this \(kind); repeat the request there")
        }
        try await writer.write(writes, in: scope)
    }
}
