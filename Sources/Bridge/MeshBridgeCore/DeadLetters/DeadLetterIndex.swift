// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore

/// An in-memory index of a connector's dead letters, by id and by the record that they concern.
package struct DeadLetterIndex: Sendable {
    /// Payloads are stored in one or more parts, so this bounds the letters' number and total size.
    package static let partsMax = 10_000

    package struct Entry: Sendable {
        package var letter: DeadLetter
        /// When the payload was stored, by the server's clock rather than the bridge's.
        package let storedMs: UInt64
        /// Nil if the payload names no record.
        package let change: DeadLetterChange?

        package init(_ letter: DeadLetter, storedMs: UInt64, change: DeadLetterChange?) {
            (self.letter, self.storedMs, self.change) = (letter, storedMs, change)
        }
    }

    package private(set) var entries: [String: Entry] = [:]
    private var idsByRecord: [RecordAddress: Set<String>] = [:]
    package private(set) var parts: Int = 0
    private var lastSequence: UInt64 = 0

    package init() {}

    package var nextSequence: UInt64 { lastSequence &+ 1 }
    package var records: [RecordAddress] { Array(idsByRecord.keys) }

    package func hasCapacity(for letter: DeadLetter, reserving reserved: Int = 0) -> Bool {
        letter.parts <= max(0, Self.partsMax - parts - reserved)
            + (entries[letter.id]?.letter.parts ?? 0)
    }

    package mutating func insert(_ entry: Entry) {
        remove(entry.letter.id)
        entries[entry.letter.id] = entry
        parts += entry.letter.parts
        lastSequence = max(lastSequence, entry.letter.sequence ?? 0)
        if let record = entry.change?.record {
            idsByRecord[record, default: []].insert(entry.letter.id)
        }
    }

    package mutating func remove(_ id: String) {
        guard let entry = entries.removeValue(forKey: id) else { return }
        parts -= entry.letter.parts
        guard let record = entry.change?.record else { return }
        idsByRecord[record]?.remove(id)
        if idsByRecord[record]?.isEmpty == true { idsByRecord[record] = nil }
    }

    /// Corrected copies of the entries whose letter does not name its record, because an older
    /// release or another mapping stored it.
    package var relabelledEntries: [Entry] {
        entries.values.compactMap { entry in
            guard let label = entry.change?.label, label != entry.letter.record else { return nil }
            var corrected: Entry = entry
            corrected.letter.record = label
            return corrected
        }
    }

    /// Sorts ids by the arrival of their letters. Ids without a letter come last.
    package func inArrivalOrder(_ ids: [String]) -> [String] {
        ids.compactMap { entries[$0]?.letter }.sorted { $0.arrived(before: $1) }.map(\.id)
            + ids.filter { entries[$0] == nil }
    }

    package func letters(about record: RecordAddress) -> [DeadLetter] {
        (idsByRecord[record] ?? []).compactMap { entries[$0]?.letter }
    }

    /// The letters whose change was erased, or retracted (withdrawn from its author's log).
    package func letters(voidedBy event: FeedEvent) -> [DeadLetter] {
        let matcher = event.erased.map { ErasureMatcher($0) }
        return entries.values.filter { entry in
            guard let change = entry.change, change.record.namespace == event.namespace,
                event.site == nil || event.site == change.record.site
            else { return false }
            if event.type == .retraction {
                return change.author == event.author && change.generation == event.life
                    && (change.sequence ?? 0) > (event.sequence ?? .max)
            }
            guard event.type == .erasure else { return false }
            let key = change.record.key
            guard let matcher else { return event.key?.utf8.elementsEqual(key.utf8) == true }
            return matcher.covers(
                key: key, writtenMs: change.writtenMs ?? entry.storedMs,
                author: change.author, generation: change.generation, sequence: change.sequence
            )
        }.map(\.letter)
    }
}

/// The change that a dead letter holds. Only a sink's event has a timestamp, an author and a
/// sequence number, because a source's message was never written to the mesh.
package struct DeadLetterChange: Sendable {
    let record: RecordAddress
    private(set) var writtenMs: UInt64?
    private(set) var author: String?
    private(set) var generation: String?
    private(set) var sequence: UInt64?

    /// The record as its letter names it. A mapping can produce invalid names of any length, which
    /// are cut beyond the longest valid one so that the letter can still be stored.
    package var label: DeadLetter.Record {
        func cut(_ text: String) -> String {
            String(text.unicodeScalars.prefix(RecordKey.byteCountMax + 1))
        }
        return DeadLetter.Record(
            namespace: cut(record.namespace), site: record.site.map(cut), key: cut(record.key))
    }

    package init(to record: RecordAddress) { self.record = record }

    package init?(_ event: FeedEvent) {
        guard event.type == .change, let key = event.key else { return nil }
        record = RecordAddress(namespace: event.namespace, site: event.site, key: key)
        (writtenMs, author) = (event.writtenMs, event.author)
        (generation, sequence) = (event.life, event.sequence)
    }
}
