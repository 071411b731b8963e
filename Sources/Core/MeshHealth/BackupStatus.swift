// SPDX-License-Identifier: Apache-2.0

/// How recent a server's last backup is, and how recent it should be. All values are in seconds.
package struct BackupStatus: Hashable, Sendable {
    /// A nightly backup can fail once within this time.
    private static let defaultLimit: UInt64 = 50 * 3600

    /// Nil if no backup was ever completed.
    package let age: UInt64?
    /// Nil if no backup is expected, or by default while the first is not due yet.
    package let isOverdue: Bool?

    /// - Parameters:
    ///   - completed: when the last backup was completed.
    ///   - expectedSince: when the server began to expect a first backup; nil if it expects none.
    ///   - limit: the configured maximum age; 0 expects no backups. If it is nil, only a central
    ///     server expects any.
    ///   - now: the current time, after any correction of the clock.
    package init(
        completed: UInt64?, expectedSince: UInt64?, limit: UInt64?, isCentral: Bool, now: UInt64
    ) {
        // A time that a wrong clock has put in the future must not silence the alarm until then.
        func distance(_ time: UInt64) -> UInt64 { max(time, now) - min(time, now) }
        age = completed.map(distance)
        let waited: UInt64 = distance(completed ?? expectedSince ?? now)
        let hasDefault: Bool = isCentral && (completed != nil || waited > Self.defaultLimit)
        let limit: UInt64 = limit ?? (hasDefault ? Self.defaultLimit : 0)
        isOverdue = limit == 0 ? nil : waited > limit
    }
}
