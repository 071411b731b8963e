// SPDX-License-Identifier: Apache-2.0

/// A record store in a database server, which can be unreachable or pass to another process.
package protocol LeasedStore: Sendable {
    /// The state of the lease. Never blocks.
    var availability: Availability { get }

    /// How many operations have failed since the lease was taken, other than for lack of space.
    var failureCount: Int { get }

    /// Counts the processes that wait to take over. Blocks on the database.
    func standbys() throws -> StandbyCount

    /// The erasures that any holder of the lease has completed. Blocks on the database.
    func erasureMarks() throws -> ErasureMarks

    /// Whether all expected standbys are running and have removed the erased data from their files.
    /// Blocks on the database.
    func haveStandbysErased() throws -> Bool
}

package struct StandbyCount: Equatable, Sendable {
    package let running: Int
    package let expected: Int

    package init(running: Int, expected: Int) {
        (self.running, self.expected) = (running, expected)
    }
}

/// Whether a leased store can be written, and if not, why.
package enum Availability: Equatable, Sendable {
    case available
    /// Writes fail, but no other process can have taken over yet.
    case interrupted(String)
    /// The lease could not be renewed in time, so a standby may have taken over.
    case expired(String)
    /// The process must restart: its memory no longer matches the database.
    case lost(String)

    package var error: StoreError? {
        switch self {
        case .available: nil
        case .interrupted(let reason), .expired(let reason), .lost(let reason): .unavailable(reason)
        }
    }

    /// Whether this process is certainly the only one that acts as the node.
    package var isExclusive: Bool {
        switch self {
        case .available, .interrupted: true
        case .expired, .lost: false
        }
    }
}
