// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides when a store uses the `HotRowOverlay`, which keeps the values of busy rows elsewhere. It
/// is used while one PostgreSQL snapshot stays open across many commits, because PostgreSQL then
/// keeps all row versions, which slows down updates in place.
struct OverlayPolicy {
    /// Selects the oldest transaction ID whose row versions a session or a replica still needs.
    /// Every role may read these columns. Autovacuum has no role, and holds nothing back.
    static let horizonQuery: SQL = """
        SELECT id::text::bigint FROM (
            SELECT backend_xmin FROM pg_stat_activity WHERE usesysid IS NOT NULL
            AND (datname = current_database() OR datname IS NULL)
            UNION ALL SELECT xmin FROM pg_replication_slots) held(id)
        WHERE id IS NOT NULL ORDER BY age(id) DESC LIMIT 1
        """

    private static let commitsPerCheck: Int = 32
    /// An overlay of more logs is merged and begun again, which bounds the size of a merge.
    private static let logsMax: Int = 16_384

    private(set) var isActive: Bool = false
    private var logs: Set<LogName> = []
    private var commits: Int = 0
    private var lastHorizon: Int?

    var isCheckDue: Bool { isActive || commits >= Self.commitsPerCheck }

    mutating func didCommit(to changed: some Sequence<LogName>) {
        commits += 1
        if isActive { logs.formUnion(changed) }
    }

    mutating func didReset(isActive: Bool) { (self.isActive, logs) = (isActive, []) }

    /// Returns true to begin or restart the overlay, false to end it, and nil to change nothing.
    mutating func check(horizon: Int?) -> Bool? {
        let isHorizonStuck: Bool = horizon != nil && horizon == lastHorizon
        (lastHorizon, commits) = (horizon, 0)
        return isHorizonStuck != isActive || logs.count > Self.logsMax ? isHorizonStuck : nil
    }
}
