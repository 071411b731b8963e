// SPDX-License-Identifier: Apache-2.0

/// What a note is about.
package enum NoteKind: String, CaseIterable, Sendable {
    /// Where a node was last met.
    case address
    /// The words with which a node left.
    case departure
    /// The node that was the first to be seen with a ticket.
    case ticket
    /// How far the scrub has come.
    case scrub
    /// When the last backup was completed, and since when one is expected.
    case backup
    /// Since when channels have waited for `content.hours`.
    case download
    /// What a node said last of itself.
    case report
    /// A certificate, by its hash: once more beside the records.
    case certificate
    /// The key of another server's sealed records, by that server and the key's name.
    case deposit
    /// How far the centre has confirmed a log of this site.
    case delivered
    /// The identity files that change after a join, for a standby.
    case identity
    /// A permanent record, by its hash.
    case permanent
    /// The timers of keys that expire. There may be too many for `NoteStore.all(_:)`.
    case expiry
    /// Which copy of the database is known to lack no sales.
    case copy
}

/// Local key-value data beside the records, such as peer addresses. It is never replicated.
///
/// An unreadable note counts as absent.
package protocol NoteStore: Sendable {
    /// Stores a note; nil deletes it.
    func keep(_ kind: NoteKind, _ name: [UInt8], value: [UInt8]?) throws

    /// Stores several notes in one transaction.
    func keep(_ kind: NoteKind, _ notes: [(name: [UInt8], value: [UInt8])]) throws

    /// Stores a note unless one of that name exists.
    func keepFirst(_ kind: NoteKind, _ name: [UInt8], value: [UInt8]) throws

    /// Every note of a kind, ordered by name. There are a few for each known server or log.
    func all(_ kind: NoteKind) throws -> [(name: [UInt8], value: [UInt8])]

    /// The notes of a kind whose names start with `prefix`.
    func all(_ kind: NoteKind, of prefix: [UInt8]) throws -> [(name: [UInt8], value: [UInt8])]

    /// Those of the named notes that exist, in any order.
    func all(_ kind: NoteKind, named names: [[UInt8]]) throws -> [(name: [UInt8], value: [UInt8])]

    /// The notes of a kind from a name on, ordered by name.
    func page(_ kind: NoteKind, from first: [UInt8], limit: Int) throws -> [(
        name: [UInt8], value: [UInt8]
    )]

    /// Deletes some notes and stores others, in one transaction.
    func update(
        _ kind: NoteKind, removing names: [[UInt8]],
        keeping notes: [(name: [UInt8], value: [UInt8])]) throws

    /// Closes the notes; later calls throw `StoreError.closed`.
    func close()
}
