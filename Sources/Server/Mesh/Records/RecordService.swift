// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshRuntime
internal import MeshStore

/// Reads and writes the records of a node, with the same validation as the HTTP API.
///
/// In a namespace that has records per site, a `site` of nil means this node's site.
public struct RecordService: Sendable {
    /// Manages the rights, which say how much each server may subtract from a bounded counter.
    public let rights: RightsService
    package let writer: RecordWriter
    package let incidents: IncidentService
    package let reader: RecordReader
    package let acknowledger: Acknowledger
    package let conflicts: ConflictFinder
    package let schemas: Schemas
    private let readers: ReaderPool

    init(writer storeWriter: StoreWriter, writes: WriteCoordinator, sites: KnownSites) {
        let store = storeWriter.reader
        acknowledger = Acknowledger(store: store, writes: writes, sites: sites)
        schemas = Schemas(writer: storeWriter)
        writer = RecordWriter(
            writer: storeWriter, coordinator: writes, acknowledger: acknowledger, schemas: schemas)
        reader = RecordReader(store: store)
        conflicts = ConflictFinder(store: store)
        incidents = IncidentService(writer: storeWriter)
        rights = RightsService(writer: storeWriter)
        readers = store.readers
    }

    /// Stores one write. Returns when the acknowledgement level is reached or the wait has ended.
    @discardableResult
    public func write(
        _ write: MeshWrite, options: MeshWriteOptions = MeshWriteOptions()
    ) async throws(MeshError) -> MeshWriteResult {
        let options = Self.addingIdempotencyKey([write], options)
        let prepared = try await readers.perform { try writer.prepare(write, options, as: .local) }
        return try await writer.submit(prepared)
    }

    /// Stores up to 1,000 writes in up to 16 namespaces: all of them, or none.
    @discardableResult
    public func batch(
        _ writes: [MeshWrite], options: MeshWriteOptions = MeshWriteOptions()
    ) async throws(MeshError) -> MeshWriteResult {
        let options = Self.addingIdempotencyKey(writes, options)
        let prepared: PreparedWrite = try await readers.perform {
            let content = options.idempotencyKey == nil ? [] : Self.encode(writes)
            return try writer.prepare(batch: writes, content: content, options, as: .local)
        }
        return try await writer.submit(prepared)
    }

    /// Reads the visible value of a key; nil if it has none.
    public func get(
        _ key: String, in namespace: String, site: String? = nil
    ) async throws(MeshError) -> MeshRecord? {
        try await readers.perform {
            try reader.versions(of: try RecordKey(key), in: namespace, site: site, as: .local).value
        }
    }

    /// Reads a page of up to `limit` keys (1 to 1,000), in key order.
    ///
    /// A page ends early at 1 MiB of values, so continue until `next` is nil.
    public func list(
        _ namespace: String, prefix: String = "", after: String? = nil, limit: Int = 100,
        site: String? = nil
    ) async throws(MeshError) -> MeshRecordPage {
        try await readers.perform {
            let listing = try reader.listing(of: namespace, prefix: prefix, site: site, as: .local)
            return try reader.page(of: listing, after: after, limit: limit)
        }
    }

    /// Generates the idempotency key that an increment needs. A retry must supply its original key.
    private static func addingIdempotencyKey(
        _ writes: [MeshWrite], _ options: MeshWriteOptions
    ) -> MeshWriteOptions {
        var options = options
        let hasIncrement = writes.contains {
            if case .increment = $0.operation { true } else { false }
        }
        if hasIncrement, options.idempotencyKey == nil, !options.isRetry {
            options.idempotencyKey = Hex.encode(Sodium.random(16))
        }
        return options
    }

    /// An unambiguous encoding, which tells a retry from another batch with the same key.
    private static func encode(_ writes: [MeshWrite]) -> [UInt8] {
        writes.flatMap { write -> [UInt8] in
            let (verb, content) = write.fingerprint
            let parts: [[UInt8]] = [
                Array((verb + write.seriesFingerprint).utf8), Array(write.namespace.utf8),
                write.key, content,
            ]
            return parts.flatMap { part -> [UInt8] in Array("\(part.count):".utf8) + part }
        }
    }
}
