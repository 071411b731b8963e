// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// What this node remembers about its peers across restarts.
struct PeerNotes {
    let store: Store

    /// Keeps where a node was last met.
    func remember(_ node: NodeID, at address: Address) throws {
        try store.notes.keep(.address, node.array, value: Array(address.description.utf8))
    }

    /// Where nodes were last met.
    func addresses() throws -> [NodeID: Address] {
        try named(.address).compactMapValues { Address(String(decoding: $0, as: UTF8.self)) }
    }

    /// Keeps the words with which a node left; nil if it is back.
    func depart(_ node: NodeID, words: [UInt8]?) throws {
        try store.notes.keep(.departure, node.array, value: words)
    }

    /// The words of nodes that left.
    func departures() throws -> [NodeID: [UInt8]] { try named(.departure) }

    /// Keeps that a node was seen with a ticket, unless another was before.
    func noteUse(_ card: Certificate) throws {
        try store.notes.keepFirst(.ticket, card.ticket.serial, value: card.node.array)
    }

    /// The node that was the first to be seen with each ticket, by serial.
    func firstUses() throws -> [[UInt8]: NodeID] {
        let notes = try store.notes.all(.ticket).compactMap { note in
            NodeID(note.value).map { (note.name, $0) }
        }
        return Dictionary(notes, uniquingKeysWith: { first, _ in first })
    }

    /// Keeps what nodes said last of themselves, and how long ago that was.
    func keep(reports: [(node: NodeID, report: [UInt8], age: Duration)]) throws {
        try store.notes.keep(
            .report,
            reports.map { node, report, age in
                var writer = WireWriter()
                let past = UInt64(max(0, age.nanoseconds / 1_000_000))
                writer.u64(store.milliseconds - min(store.milliseconds, past))
                return (node.array, writer.bytes + report)
            })
    }

    /// What nodes said last of themselves, and how long ago.
    func reports() throws -> [NodeID: (bytes: [UInt8], age: Duration)] {
        let now = store.milliseconds
        return try named(.report).compactMapValues { value in
            var reader = WireReader(value)
            guard let said = try? reader.u64(), let bytes = try? reader.take(reader.left) else {
                return nil
            }
            return (bytes, .milliseconds(Int64(clamping: now - min(now, said))))
        }
    }

    private func named(_ kind: NoteKind) throws -> [NodeID: [UInt8]] {
        let notes = try store.notes.all(kind).compactMap { note in
            NodeID(note.name).map { ($0, note.value) }
        }
        return Dictionary(notes, uniquingKeysWith: { first, _ in first })
    }
}
