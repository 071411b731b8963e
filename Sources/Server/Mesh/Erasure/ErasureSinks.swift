// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Finds the sinks that may have exported a scope, and reads which erasures they have confirmed.
///
/// A sink exports records to an external system. The process that runs it, a *bridge*, keeps the
/// sink's status in a *state namespace*, along with a *receipt* that counts the applied erasures.
/// An instance of this class caches what it reads, so use it for only one request.
final class ErasureSinks {
    struct SinkProgress {
        let name: String
        fileprivate var confirmed: Set<String> = []
        fileprivate var refused: Set<String> = []
        fileprivate var stateIfUnconfirmed: ErasureHolders.State

        /// False if the sink no longer exports the scope, so that nobody waits for its receipt.
        var isCurrent: Bool { stateIfUnconfirmed != .former }

        func state(of erasure: String) -> ErasureHolders.State {
            if refused.contains(erasure) { return isCurrent ? .refused : .former }
            return confirmed.contains(erasure) ? .done : stateIfUnconfirmed
        }
    }

    private let store: StoreReader
    private var sinks: [Scope: [ConnectorRecord]] = [:]

    init(_ store: StoreReader) { self.store = store }

    /// - Parameter isServed: whether a server of the site can still deliver the scope's erasures.
    func progress(of scope: Scope, erasures: ErasureSet, at site: String, isServed: Bool) throws
        -> [SinkProgress]
    {
        var results: [SinkProgress] = []
        // Search the bridges' state namespaces. A sink never exports its own state namespace.
        for namespace in try ConnectorRecord.namespaces(in: store)
        where namespace != scope.namespace {
            let stateScope = Scope(namespace: namespace, audience: .site(site))
            for sink in try sinks(in: stateScope) {
                guard let unconfirmedState = Self.stateWithoutReceipt(of: sink.status, for: scope)
                else {
                    continue
                }
                var sinkProgress = SinkProgress(
                    name: "\(site)/\(sink.bridge)/\(sink.connector)",
                    stateIfUnconfirmed: isServed ? unconfirmedState : .former)
                if var receipt = try receipt(of: sink, for: scope, in: stateScope) {
                    let unconfirmedCount: Int = receipt.reconcile(with: erasures).count
                    // The IDs are listed newest first, and a sink confirms the oldest first.
                    sinkProgress.confirmed = Set(erasures.ids.dropFirst(unconfirmedCount))
                }
                // Read refusals last. A bridge writes them before the receipt, so none is missed.
                sinkProgress.refused = try refusals(of: sink, in: stateScope)
                results.append(sinkProgress)
            }
        }
        return results
    }

    /// Returns nil if the sink has never delivered the scope.
    private static func stateWithoutReceipt(
        of status: ConnectorStatus?, for scope: Scope
    ) -> ErasureHolders.State? {
        guard let status else { return .unknown }
        // `status.erasures` says what the sink exports. A current bridge may not have reported that
        // yet. A bridge that is too old to erase reports no `instance` either.
        guard let selection = status.erasures else {
            return status.instance == nil ? .tooOld : .pending
        }
        if selection.selects(scope.namespace, site: scope.siteName) { return .pending }
        return selection.former.contains(scope.namespace) ? .former : nil
    }

    /// Reads one status record per sink. It skips the record of a second process with the same
    /// bridge name, and that of a standby if another bridge runs its connector.
    private func sinks(in stateScope: Scope) throws -> [ConnectorRecord] {
        if let cached = sinks[stateScope] { return cached }
        let all: [ConnectorRecord] = try ConnectorRecord.all(in: stateScope, of: store)
            .filter { !$0.isFromDuplicateBridge && $0.status?.direction != .source }
        let active = Set(all.filter { $0.status?.state != .standby }.map(\.connector))
        let counted = all.filter { $0.status?.state != .standby || !active.contains($0.connector) }
        sinks[stateScope] = counted
        return counted
    }

    private func receipt(of sink: ConnectorRecord, for scope: Scope, in stateScope: Scope) throws
        -> ErasureProgress?
    {
        let prefix = SinkSelection.receiptPrefix(bridge: sink.bridge, connector: sink.connector)
        return try store.get(RecordKey(prefix + scope.description), in: stateScope)?.versions.first
            .flatMap { ErasureProgress(String(decoding: $0.record.body, as: UTF8.self)) }
    }

    private func refusals(of sink: ConnectorRecord, in stateScope: Scope) throws -> Set<String> {
        let prefix: String = SinkSelection.refusalPrefix(connector: sink.connector)
        let states = try store.list(stateScope, prefix: Array(prefix.utf8), after: nil, limit: .max)
        return Set(
            states.map { String($0.key.description.dropFirst(prefix.count).prefix { $0 != "/" }) })
    }
}
