// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The status record that `meshbridge` writes for one of its connectors to an external system.
///
/// A bridge can be configured to write its status to any namespace of per-site registers, where an
/// application's key could look like a status key. So outside the default namespace, a record
/// counts only if its value repeats the bridge and connector names from its key.
struct ConnectorRecord: Sendable {
    private struct Names: Decodable {
        let bridge: String
        let connector: String
    }

    private struct Candidates: Sendable {
        let namespaces: [String]
    }

    /// The most statuses read per scope. A 257th is shown as unreadable, to reveal the excess.
    private static let countMax: Int = 256
    /// A namespace is skipped if this many of its first records are not connector statuses.
    private static let probeCount: Int = 4

    let bridge: String
    let connector: String
    /// Whether a second process with the same bridge name wrote it (key `secondaryStatus`).
    var isFromDuplicateBridge: Bool = false
    /// This is nil if the value is malformed.
    var status: ConnectorStatus?

    /// The namespaces that a bridge could use.
    static func namespaces(in store: StoreReader) throws -> [String] {
        try store.cached(from: NamespacePolicy.scope) {
            let policies: [KnownPolicy] = try store.policies.all().filter {
                $0.isCurrent && $0.policy.audience == .site && $0.policy.merge == .register
            }
            return Candidates(namespaces: policies.map(\.namespace))
        }.namespaces
    }

    /// Reads the connector statuses of a scope. Blocks on the disk.
    static func all(in scope: Scope, of store: StoreReader) throws -> [ConnectorRecord] {
        let isDefaultNamespace: Bool = scope.namespace == ConnectorKeys.defaultNamespace
        let prefix: [UInt8] = Array(ConnectorKeys.statusPrefix.utf8)
        // Most scopes have no such key, and this test reads none of their values.
        let hasKeys: Bool = try store.read(allOf: scope) {
            try $0.keys(in: scope, from: prefix, including: true, limit: 1)
        }.contains { $0.starts(with: prefix) }
        guard hasKeys else { return [] }
        func read(_ limit: Int) throws -> [ConnectorRecord] {
            try store.list(scope, prefix: prefix, after: nil, limit: limit)
                .compactMap { parse($0, isDefaultNamespace: isDefaultNamespace) }
        }
        if !isDefaultNamespace, try read(probeCount).isEmpty { return [] }
        var records: [ConnectorRecord] = try read(countMax + 1)
        if records.count > countMax { records[countMax].status = nil }
        return records
    }

    private static func parse(_ state: KeyState, isDefaultNamespace: Bool) -> ConnectorRecord? {
        let key: String = state.key.description
        let parts: [Substring] = key.split(separator: "/")
        guard parts.count >= 3, Name.isValid(parts[1]), Name.isValid(parts[2]),
            let version = state.versions.first(where: { $0.record.kind == .put })
        else { return nil }
        var record = ConnectorRecord(bridge: String(parts[1]), connector: String(parts[2]))
        let keys = ConnectorKeys(bridge: record.bridge, connector: record.connector)
        record.isFromDuplicateBridge = key == keys.secondaryStatus
        guard record.isFromDuplicateBridge || key == keys.status else { return nil }
        let body = Data(version.record.body)
        if let status = try? MeshJSON.decode(ConnectorStatus.self, from: body),
            status.keys.status == keys.status
        {
            record.status = status
            return record
        }
        let names: Names? = try? MeshJSON.decode(Names.self, from: body)
        let namesMatchKey: Bool =
            names?.bridge == record.bridge && names?.connector == record.connector
        return (isDefaultNamespace || namesMatchKey) && !record.isFromDuplicateBridge ? record : nil
    }
}
