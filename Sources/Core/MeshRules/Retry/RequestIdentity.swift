// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Identifies a request across retries, and builds the keys of its idempotency entries. Such an
/// entry stores the response that is replayed to a retry.
final class RequestIdentity: Sendable {
    /// A hash of the client's idempotency key.
    let id: [UInt8]
    let contentHash: Digest
    /// A short form of `contentHash`, or `.keyOnly`, which the request's records carry.
    let fingerprint: RequestFingerprint
    /// Encoded once for all records of the request.
    let fingerprintField: Extensions.Field
    /// The key of the entry that exists if this server has promised never to apply the request.
    let fenceKey: String
    /// Nil unless the idempotency key alone identifies the request. See `KeyOnlyRequest`.
    let shape: RequestShape?

    var isKeyOnly: Bool { shape != nil }

    init(_ idempotency: (name: String, request: Digest), shape: RequestShape? = nil) {
        id = RequestInfo.id(of: idempotency.name)
        contentHash = idempotency.request
        self.shape = shape
        fingerprint = shape == nil ? RequestFingerprint(of: contentHash) : .keyOnly
        fingerprintField = fingerprint.field
        fenceKey = FenceTable.entryKey(id, RequestFingerprint(of: contentHash))
    }

    /// The key for a request that this server applied.
    static func localKey(_ id: [UInt8], in scope: Scope) -> String {
        Hex.encode(id) + " " + scope.description
    }

    /// The key for a request that a neighbour (a server with the same clients) has applied.
    static func neighbourKey(_ id: [UInt8], in scope: Scope) -> String {
        IdempotencyEntry.neighbourPrefix + localKey(id, in: scope)
    }

    static func appliedKeys(_ id: [UInt8], in scope: Scope) -> [String] {
        [localKey(id, in: scope), neighbourKey(id, in: scope)]
    }

    /// The key for a request that several servers have applied.
    static func duplicateKey(_ id: [UInt8], in scope: Scope) -> String {
        IdempotencyEntry.neighbourPrefix + "=" + localKey(id, in: scope)
    }
}

extension IdempotencyEntry {
    /// Hashes a counter's key, because an idempotency entry outlives the erasure of that key.
    package static func nameSuffix(forKey key: [UInt8]) -> String {
        "#" + Hex.encode(Blake2b.hash(key).array.prefix(16))
    }
}

/// Builds and reads the idempotency entries of single increments.
///
/// A *cell* is one node's record of a counter. It has a count and a total for each writer
/// generation; a node begins a new generation whenever it may have lost writes.
enum IncrementEntries {
    static func neighbourKey(_ id: UInt64, of key: RecordKey, in scope: Scope) -> String {
        keys(id, of: key, in: scope).neighbours
    }

    static func localKey(_ id: UInt64, of key: RecordKey, in scope: Scope) -> String {
        keys(id, of: key, in: scope).own
    }

    static func keys(_ id: UInt64, of key: RecordKey, in scope: Scope)
        -> (own: String, neighbours: String)
    {
        var stem = String(id, radix: 16)
        stem.reserveCapacity(112)
        stem += " "
        stem += scope.description
        stem += IdempotencyEntry.nameSuffix(forKey: key.utf8)
        return ("+" + stem, IdempotencyEntry.neighbourPrefix + stem)
    }

    static func hash(_ increment: Increment) -> Digest {
        var writer = WireWriter(reserving: 20)
        writer.u64(increment.id)
        writer.signed(increment.amount)
        return Blake2b.hash(writer.bytes)
    }

    /// The ID of an increment of a key-only request, which does not depend on its position.
    ///
    /// - Parameter earlier: How many increments of the same counter precede it in the request.
    static func id(of request: [UInt8], for counter: KeyName, after earlier: Int) -> UInt64 {
        let name: [UInt8] = Array("\(counter.scope) ".utf8) + counter.key.utf8
        return Increment.id(of: request + name, at: earlier)
    }

    /// The amount that this server added for a key-only request; nil for any other entry.
    static func keyOnlyAmount(of entry: IdempotencyEntry) -> Int64? {
        guard entry.attempts?.fingerprint == RequestFingerprint.keyOnly else { return nil }
        var reader = WireReader(entry.requestHash.array)
        return try? reader.signed()
    }

    /// Another attempt may add another amount, so the entry holds its own in place of a hash.
    private static func keyOnlyHash(_ increment: Increment) -> Digest {
        var writer = WireWriter(reserving: 32)
        writer.signed(increment.amount)
        let padding: [UInt8] = Array(repeating: 0, count: 32 - writer.bytes.count)
        return Digest(writer.bytes + padding) ?? Digest.zero
    }

    /// Builds the idempotency entry which says that the cell at `dot` includes an increment.
    ///
    /// - Parameter ordinal: How many increments that cell's generation had after the request, if
    ///   known. It is stored as the receipt's `value`, for `isCounted`.
    static func entry(
        _ increment: Increment, at dot: Dot, ordinal: UInt64? = nil,
        attempts: RequestAttempts? = nil
    ) -> IdempotencyEntry {
        let receipt = Receipt(
            dot: dot, live: ordinal == nil ? [dot] : [], isNew: false,
            value: ordinal.map { Int64(clamping: $0) })
        let isKeyOnly: Bool = attempts?.fingerprint == RequestFingerprint.keyOnly
        return IdempotencyEntry(
            requestHash: isKeyOnly ? keyOnlyHash(increment) : hash(increment), receipts: [receipt],
            attempts: attempts)
    }

    /// Whether the counter still includes the increment of `entry`. A database rebuild can recover
    /// the entry but lose the cell. The cell's count must have reached the stored ordinal. If the
    /// entry has no ordinal, a count of 1 is enough.
    static func isCounted(_ entry: IdempotencyEntry, among versions: [RecordVersion]) -> Bool {
        guard let receipt = entry.receipts.first, let author = receipt.dot?.author else {
            return false
        }
        return count(of: author, among: versions) >= UInt64(clamping: receipt.value ?? 1)
    }

    /// Whether `isCounted` can tell from an entry that a cell includes the one at `dot`.
    static func hasOrdinal(_ entry: IdempotencyEntry, at dot: Dot) -> Bool {
        entry.receipts.first.map { $0.dot == dot && $0.value != nil } ?? false
    }

    /// How many increments of a writer generation the cells count.
    static func count(of author: Author, among versions: [RecordVersion]) -> UInt64 {
        versions.lazy.filter { $0.dot.author.node == author.node }
            .compactMap { $0.cell?.entries.last { $0.generation == author.generation }?.count }
            .max() ?? 0
    }

    static func generationTotals(of node: NodeID, among versions: [RecordVersion])
        -> [CounterCell.Entry]
    {
        versions.filter { $0.dot.author.node == node }.compactMap(\.cell).flatMap(\.entries)
    }

    /// Marks that this server has undone its increment, because another server applied the same
    /// request. The mark is an extra receipt without a dot (record ID).
    static func cancelled(_ entry: IdempotencyEntry, at stamp: HybridTime) -> IdempotencyEntry {
        IdempotencyEntry(
            requestHash: entry.requestHash,
            receipts: entry.receipts + [Receipt(dot: nil, live: [], isNew: false)],
            attempts: entry.attempts.map {
                RequestAttempts(fingerprint: $0.fingerprint, firstStamp: stamp, startDots: [])
            })
    }

    static func isCancelled(_ entry: IdempotencyEntry) -> Bool { entry.receipts.count > 1 }
}
