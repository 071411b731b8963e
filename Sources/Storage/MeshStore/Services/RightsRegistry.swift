// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Holds the `RightsDirectory` that transactions use, and stores the releases of rights.
package struct RightsRegistry: Sendable {
    private static let prefix: String = "rights-released/"
    private static let releasesMax: Int = 1024

    let store: Store

    package var directory: RightsDirectory { store.rightsDirectory.withLock { $0 } }

    package func apply(_ update: RightsDirectory.Update) {
        store.rightsDirectory.withLock { $0.apply(update) }
    }

    /// Gives the servers of the counters' sites their shares of what this server holds.
    package func rebalance(
        _ counters: [KeyName], done: @escaping @Sendable (Result<Void, StoreError>) -> Void
    ) {
        store.submit(.rebalanceRights(counters, done))
    }

    // MARK: Releases

    private var scope: Scope {
        Scope(namespace: ContentSpecification.statusNamespace, audience: .site(store.site))
    }

    /// The write that begins some releases and ends others.
    package func request(releasing: [NodeID] = [], restoring: [NodeID]) throws -> WriteRequest {
        func write(_ kind: Record.Kind, _ node: NodeID) throws -> Write {
            let key = try RecordKey("\(Self.prefix)\(node)")
            return Write(kind, key, contentType: "", body: kind == .put ? node.array : [])
        }
        let writes: [Write] =
            try releasing.map { try write(.put, $0) } + restoring.map { try write(.delete, $0) }
        return WriteRequest(scope: scope, writes: writes)
    }

    /// Ends the release of a server that has returned. The engine repeats this until it succeeds.
    package func restore(_ node: NodeID) {
        let operation: String = "end a release of counter rights"
        store.attempt(operation) {
            store.write(try request(restoring: [node])) { store.report($0, of: operation) }
        }
    }

    /// Reloads the releases if a transaction may have changed them, before the next one begins.
    func refresh(after touched: TouchedKeys) {
        guard touched.touchesMesh else { return }
        let scope: Scope = scope
        let isTouched: Bool =
            touched.areUnknown || touched.wholeScopes.contains(scope)
            || touched.names.contains {
                $0.scope == scope && $0.key.utf8.starts(with: Self.prefix.utf8)
            }
        if isTouched { store.attempt("read the releases of counter rights", load) }
    }

    /// A release that is concurrent with its end counts, so that all servers agree without clocks.
    package func load() throws {
        let prefix: [UInt8] = Array(Self.prefix.utf8)
        let records: [Record] = try store.records.read { snapshot in
            let keys: [[UInt8]] = try snapshot.keys(
                in: scope, from: prefix, including: false, limit: Self.releasesMax
            ).filter { $0.starts(with: prefix) }
            if keys.count == Self.releasesMax {
                store.reportTruncation(of: "releases of counter rights", at: Self.releasesMax)
            }
            return try keys.flatMap { key in
                try snapshot.versions(of: KeyName(scope: scope, key: RecordKey(validating: key)))
                    .map(\.held.record)
            }
        }
        let released: Set<NodeID> = Set(records.compactMap(Self.releasedNode))
        guard released != directory.released else { return }
        apply(.released(released))
        store.observers.rightsReleased(.released(released))
    }

    private static func releasedNode(in record: Record) -> NodeID? {
        guard record.kind == .put, let node = NodeID(record.body) else { return nil }
        return record.key.description == "\(prefix)\(node)" ? node : nil
    }
}

extension KeyState {
    /// The cells of a counter, with their writers.
    package var cells: [(node: NodeID, cell: CounterCell)] {
        stored.filter { $0.merge == .counter }.compactMap { version in
            CounterCell(version.record).map { (version.dot.author.node, $0) }
        }
    }
}
