// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshRules

/// Persists the `PermanentSet`: records such as erasures, which stay in force even if their log is
/// removed. Each is a row in the `LocalStateStore`, which no revocation, fork or rebuild affects.
struct PermanentSetStorage {
    let localState: any LocalStateStore
    /// Encrypts the rows, because an erasure's key hashes would let a reader test guessed keys.
    let cipher: StorageCipher?

    /// Returns the intact entries, and deletes the corrupt ones.
    ///
    /// - Parameter knownIDs: the records that were already found in the logs.
    /// - Returns: the entries, and the number of corrupt rows whose record is not among those.
    func load(knownIDs: Set<Digest>) throws -> (entries: [PermanentSet.Entry], lostCount: Int) {
        var (entries, lostCount): ([PermanentSet.Entry], Int) = ([], 0)
        for (name, value) in try localState.all(.permanent) {
            // A row that cannot be decoded is counted below.
            let entry: PermanentSet.Entry? = try? decode(value)
            if let entry, entry.record.id.array == name {
                entries.append(entry)
                continue
            }
            // Either the name or the value may be the corrupt part.
            let ids: [Digest] = [Digest(name), entry?.record.id].compactMap { $0 }
            if knownIDs.isDisjoint(with: ids) { lostCount += 1 }
            // A row that cannot be deleted is found again at the next start.
            try? localState.put(.permanent, name, value: nil)
        }
        return (entries, lostCount)
    }

    func save(_ changes: [Digest: PermanentSet.Entry?]) throws {
        var added: [(name: [UInt8], value: [UInt8])] = []
        for (id, entry) in changes.sorted(by: { $0.key < $1.key }) {
            if let entry {
                added.append((id.array, encode(entry)))
            } else {
                try localState.put(.permanent, id.array, value: nil)
            }
        }
        if !added.isEmpty { try localState.put(.permanent, added) }
    }

    private func encode(_ entry: PermanentSet.Entry) -> [UInt8] {
        var writer = WireWriter()
        writer.short((entry.originalPosition?.description ?? "").utf8)
        writer.append(entry.copy.encoded)
        return cipher?.encrypt(writer.bytes) ?? writer.bytes
    }

    private func decode(_ value: [UInt8]) throws(WireError) -> PermanentSet.Entry {
        // A row may predate encryption. `load` rejects a corrupt one by its hash.
        var reader = WireReader(cipher?.decrypt(value) ?? value)
        let arrival = FeedPosition(String(decoding: try reader.short(), as: UTF8.self))
        let copy = try RecordCopy(decoding: try reader.take(reader.left))
        return PermanentSet.Entry(
            record: copy.record, originalPosition: arrival, endorsement: copy.endorsement)
    }
}
