// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Lists keys that have concurrent values or several log entries. Reads the database.
package struct ConflictFinder: Sendable {
    package struct Page: Sendable {
        /// For each key all its versions, the visible one first.
        package var conflicts: [[MeshRecord]] = []
        /// Where to continue; nil at the end. An empty page may have a next one.
        package var next: String?
    }

    /// One page examines part of a large scope, or at most this many small ones.
    private static let scopesPerPage = 64

    let store: StoreReader

    /// - Parameter namespaces: empty for all that the client may read.
    package func page(
        of namespaces: [String], site: String?, after: String?, limit: Int, as access: Access
    ) throws -> Page {
        let wanted = try ChangeFilter(namespaces: namespaces, site: site, access: access).namespaces
        for name in wanted { try access.requireReading(name) }
        let resolver = ScopeResolver(store: store)
        for name in wanted { _ = try resolver.scope(of: name, site: site) }
        if let site, wanted.isEmpty { try resolver.requireHeld(site: site) }
        let start = try after.map(Self.start)
        // Counters have no conflicts, because concurrent increments add up.
        let candidates = Set(
            try store.policies.all().filter { $0.policy.merge != .counter }.map(\.namespace))
        let scopes = try store.scopes().filter { scope in
            guard candidates.contains(scope.namespace), access.mayRead(scope.namespace),
                wanted.isEmpty || wanted.contains(scope.namespace),
                !store.fleetConfig.isWithdrawn(scope)
            else { return false }
            if let start, scope < start.scope { return false }
            return site.map { scope.audience == .site($0) } ?? true
        }
        var (page, rest, budget) = (Page(), scopes[...], PageBudget())
        var recordsRead: Int = 0
        let epoch = store.epoch
        while let scope = rest.popFirst() {
            let found = try store.conflicts(
                in: scope, after: start?.scope == scope ? start?.key : nil,
                limit: limit - page.conflicts.count, includesLogs: true,
                isLast: { budget.spend(on: $0) }, didRead: { recordsRead += $0 })
            page.conflicts += found.states.map { state in
                state.versions.map { MeshRecord($0, of: state, in: scope, epoch: epoch) }
            }
            page.next = found.next.map { "\(scope):\($0)" } ?? rest.first.map { "\($0):" }
            let isFull =
                page.conflicts.count >= limit || scopes.count - rest.count >= Self.scopesPerPage
                || recordsRead >= StoreLimits.recordsPerPage
            if found.next != nil || isFull || budget.isSpent { break }
        }
        return page
    }

    /// Parses `SCOPE:KEY`, or `SCOPE:` for the start of a scope.
    private static func start(_ text: String) throws -> (scope: Scope, key: RecordKey?) {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let scope = Scope(String(parts[0])) else {
            throw MeshError(.badAfter, "'after' must be the 'next' of the previous page")
        }
        return (scope, parts[1].isEmpty ? nil : try RecordReader.start(String(parts[1])))
    }
}
