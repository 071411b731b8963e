// SPDX-License-Identifier: Apache-2.0

/// The categories of a `LocalStateStore`. The raw values are stored on disk.
package enum LocalStateKind: String, CaseIterable, Sendable {
    /// A node's last known address.
    case address
    /// A node's leave message.
    case departure
    /// When that message first arrived.
    case departureTime
    /// A replaced node that has not been heard since its replacement was revoked.
    case silence
    /// The first node that was seen to use an enrolment ticket.
    case ticket
    /// The scrubber's cursor.
    case scrub
    /// When the last backup was completed, and since when one is expected.
    case backup
    /// Since when the downloads of content channels have waited for `content.hours`.
    case download
    /// A node's latest status report.
    case report
    /// A redundant copy of a certificate, by its hash.
    case certificate
    /// Another server's escrowed storage key, by that server and the key's hash.
    case deposit
    /// How far the centre has confirmed a log of this site.
    case delivered
    /// The identity files that change after a join, for a standby.
    case identity
    /// A `PermanentRecord`, by its hash.
    case permanent
    /// The timers of keys that expire. There may be too many for `LocalStateStore.all(_:)`.
    case expiry
    /// Detects a restored or copied database, which may lack decrements of bounded counters.
    case copy
    /// What another site held when it wrote the bundle that was last imported here.
    case bundle
    /// The daily sizes of a scope or of the disk.
    case growth
    /// How far the rights of a scope's counters are spread over its site.
    case spread
}

package typealias LocalStateRow = (name: [UInt8], value: [UInt8])

/// Unreplicated key-value rows, such as peer addresses. An unreadable row counts as absent.
package protocol LocalStateStore: Sendable {
    /// Stores a row; nil deletes it.
    func put(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]?) throws

    /// Stores several rows in one transaction.
    func put(_ kind: LocalStateKind, _ entries: [LocalStateRow]) throws

    func putIfAbsent(_ kind: LocalStateKind, _ name: [UInt8], value: [UInt8]) throws

    /// Every row of a kind, ordered by name. There are a few for each known server or log.
    func all(_ kind: LocalStateKind) throws -> [LocalStateRow]

    /// The rows of a kind whose names start with `prefix`.
    func all(_ kind: LocalStateKind, of prefix: [UInt8]) throws -> [LocalStateRow]

    /// Those of the named rows that exist, in any order.
    func all(_ kind: LocalStateKind, named names: [[UInt8]]) throws -> [LocalStateRow]

    /// The rows of a kind from a name on, ordered by name.
    func page(_ kind: LocalStateKind, from first: [UInt8], limit: Int) throws -> [LocalStateRow]

    /// Deletes some rows and stores others, in one transaction.
    func update(_ kind: LocalStateKind, removing names: [[UInt8]], putting entries: [LocalStateRow])
        throws

    /// Later calls throw `StoreError.closed`.
    func close()
}
