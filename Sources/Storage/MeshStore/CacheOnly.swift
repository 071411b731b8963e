// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Runs lookups against the store's caches alone, on a thread that must not wait for the disk.
package enum CacheOnly {
    private struct Miss: Error {}

    private final class Attempt: Sendable {
        let hasMissed = Atomic(false)
    }

    private static let current = TaskLocal<Attempt?>(wrappedValue: nil)

    /// - Returns: nil if any lookup needed the database, even if `lookups` caught that error.
    package static func attempt<Value>(_ lookups: () throws -> Value) throws -> Value? {
        let attempt = Attempt()
        do {
            let value: Value = try current.withValue(attempt, operation: lookups)
            return attempt.hasMissed.load(ordering: .relaxed) ? nil : value
        } catch  where attempt.hasMissed.load(ordering: .relaxed) {
            return nil
        }
    }

    /// Call before reading the database. Throws inside an attempt.
    static func willBlock() throws {
        guard let attempt = current.get() else { return }
        attempt.hasMissed.store(true, ordering: .relaxed)
        throw Miss()
    }
}
