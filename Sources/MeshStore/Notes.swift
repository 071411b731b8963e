// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// What a note is about.
package enum NoteKind: String, Sendable {
    /// Where a node was last met.
    case address
    /// The words with which a node left.
    case departure
    /// The node that was the first to be seen with a ticket.
    case ticket
    /// How far the scrub has come.
    case scrub
    /// What a node said last of itself.
    case report
    /// A certificate, by its hash: once more beside the records.
    case certificate
    /// The key of another server's sealed records, by that server and the key's name.
    case deposit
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

    /// The notes of a kind, ordered by name.
    func all(_ kind: NoteKind) throws -> [(name: [UInt8], value: [UInt8])]

    /// The notes of a kind whose names start with `prefix`.
    func all(_ kind: NoteKind, of prefix: [UInt8]) throws -> [(name: [UInt8], value: [UInt8])]

    /// Closes the notes; later calls throw `StoreError.closed`.
    func close()
}

extension Store {
    /// Keeps where a node was last met.
    package func remember(_ node: NodeID, at address: Address) throws {
        try notes.keep(.address, node.array, value: Array(address.description.utf8))
    }

    /// Where nodes were last met.
    package func addresses() throws -> [NodeID: Address] {
        try named(.address).compactMapValues { Address(String(decoding: $0, as: UTF8.self)) }
    }

    /// Keeps the words with which a node left; nil if it is back.
    package func depart(_ node: NodeID, words: [UInt8]?) throws {
        try notes.keep(.departure, node.array, value: words)
    }

    /// The words of nodes that left.
    package func departures() throws -> [NodeID: [UInt8]] { try named(.departure) }

    /// Keeps that a node was seen with a ticket, unless another was before.
    package func noteUse(_ card: Certificate) throws {
        try notes.keepFirst(.ticket, card.ticket.serial, value: card.node.array)
    }

    /// The node that was the first to be seen with each ticket, by serial.
    package func firstUses() throws -> [[UInt8]: NodeID] {
        let notes = try notes.all(.ticket).compactMap { note in
            NodeID(note.value).map { (note.name, $0) }
        }
        return Dictionary(notes, uniquingKeysWith: { first, _ in first })
    }

    /// Keeps what nodes said last of themselves, and how long ago that was.
    package func keep(reports: [(node: NodeID, report: [UInt8], age: Duration)]) throws {
        try notes.keep(
            .report,
            reports.map { node, report, age in
                var writer = WireWriter()
                let past = UInt64(max(0, age.nanoseconds / 1_000_000))
                writer.u64(milliseconds - min(milliseconds, past))
                return (node.array, writer.bytes + report)
            })
    }

    /// What nodes said last of themselves, and how long ago.
    package func reports() throws -> [NodeID: (bytes: [UInt8], age: Duration)] {
        let now = milliseconds
        return try named(.report).compactMapValues { value in
            var reader = WireReader(value)
            guard let said = try? reader.u64(), let bytes = try? reader.take(reader.left) else {
                return nil
            }
            return (bytes, .milliseconds(Int64(clamping: now - min(now, said))))
        }
    }

    private func named(_ kind: NoteKind) throws -> [NodeID: [UInt8]] {
        let notes = try notes.all(kind).compactMap { note in
            NodeID(note.name).map { ($0, note.value) }
        }
        return Dictionary(notes, uniquingKeysWith: { first, _ in first })
    }
}
