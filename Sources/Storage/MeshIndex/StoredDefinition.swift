// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshQuery
internal import MeshReplication
internal import MeshRules
package import MeshStore
internal import Synchronization

/// Reads and encodes the index definitions that are stored in `_indexes@all`.
///
/// The key `NAME` holds the part of a definition that version 0.1.0 can parse, so that old servers
/// keep answering queries. If the definition has more parts, `NAME/2` holds the full definition. An
/// old central server updates only `NAME`, so `NAME/2` is ignored if the two keys disagree.
package enum StoredDefinition {
    private static let scope = Scope(namespace: NamespacePolicy.indexNamespace, audience: .all)

    /// The parsed definitions. The store drops them all when any definition changes.
    private final class Cache: Sendable {
        let definitions = Mutex<[String: IndexDefinition]>([:])
    }

    package static func read(_ namespace: String, in source: any IndexSource) throws
        -> IndexDefinition?
    {
        let cache: Cache = try source.cached(from: scope) { Cache() }
        if let known = cache.definitions.withLock({ $0[namespace] }) { return known }
        let definition: IndexDefinition? = try parse(namespace, in: source)
        cache.definitions.withLock { $0[namespace] = definition }
        return definition
    }

    private static func parse(_ namespace: String, in store: any IndexSource) throws
        -> IndexDefinition?
    {
        guard Name.isValidNamespace(namespace), let baseline = try document(namespace, store) else {
            return nil
        }
        let full = try document(fullKey(namespace), store)
        return full?.baseline == baseline ? full : baseline
    }

    static func namespaces(in store: any IndexSource) throws -> [String] {
        try store.list(scope, after: nil, limit: .max).map { "\($0.key)" }
            .filter { Name.isValidNamespace($0) }
    }

    /// The documents that store a definition, or remove it if nil. A nil document deletes its key.
    package static func documents(
        of definition: IndexDefinition?, for namespace: String
    ) -> [(name: String, document: [UInt8]?)] {
        let full = definition == definition?.baseline ? nil : definition
        return [(namespace, definition?.baseline.encoded), (fullKey(namespace), full?.encoded)]
    }

    private static func fullKey(_ namespace: String) -> String { namespace + "/2" }

    private static func document(_ key: String, _ store: any IndexSource) throws -> IndexDefinition?
    {
        let value = try store.get(try RecordKey(key), in: scope)?.value
        return value.flatMap { try? IndexDefinition(decoding: $0.record.body) }
    }
}
