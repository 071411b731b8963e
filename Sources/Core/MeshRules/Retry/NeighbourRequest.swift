// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Reconstructs a client's request from the commit of a neighbouring server that applied it.
///
/// The client may fail over and retry here. This server therefore stores an idempotency entry with
/// the result (receipt) of each write, and replays it instead of applying the request again.
struct NeighbourRequest {
    /// Replaces the content hash where objects merge by field. The records then contain only the
    /// changed fields, from which the client's put or patch cannot be reconstructed.
    private static let unknownContent: Digest = .zero
    /// A request of up to this many writes is stored even if only one of its records has arrived.
    private static let smallWriteCount: Int = 32
    /// A request spans at most 16 scopes, so a larger request is stored only if the commit has 1/16
    /// of the writes. Otherwise a peer could exhaust memory by declaring unsent writes.
    private static let scopesMax: Int = 16

    private let writeCount: Int
    private let attempts: RequestAttempts?
    private let mergesByField: Bool
    /// Both dictionaries are keyed by the write's index in the request.
    private var receipts: [Int: Receipt] = [:]
    private var contentHashes: [Int: Digest] = [:]

    /// Stores an idempotency entry for each request in a commit. An existing entry is kept.
    static func storeAll(
        of admitted: AdmittedCommit, attemptsByID: [[UInt8]: RequestAttempts],
        in work: inout Workspace
    ) {
        let header: CommitHeader = admitted.commit.header
        let mergesByField: Bool = admitted.merge == .fields
        var requests: [String: NeighbourRequest] = [:]
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let requestInfo = RequestInfo(record.extensions) else { continue }
            let entryKey: String = RequestIdentity.neighbourKey(requestInfo.id, in: header.scope)
            if work.idempotencyEntry(entryKey) != nil { continue }
            // Without a content hash, only the fingerprint in `attempts` identifies the request.
            let attempts: RequestAttempts? = attemptsByID[requestInfo.id]
            if mergesByField, attempts == nil { continue }
            requests[
                entryKey,
                default: NeighbourRequest(
                    writeCount: requestInfo.count, attempts: attempts, mergesByField: mergesByField)
            ].add(record, requestInfo, at: Dot(author: header.author, sequence: sequence))
        }
        for (entryKey, request) in requests.sorted(by: { $0.key < $1.key }) {
            if let entry = request.entry { work.storeIdempotencyEntry(entryKey, entry) }
        }
    }

    /// Whether a stored entry describes the same writes as `part`, a request's writes to one scope.
    static func matches(
        _ entry: IdempotencyEntry, _ part: RequestPart, fingerprint: RequestFingerprint
    ) -> Bool {
        var contentHashes: [Int: Digest] = [:]
        for (index, receipt) in entry.receipts.enumerated() where receipt.dot != nil {
            guard part.writes.indices.contains(index - part.start) else { return false }
            let write: Write = part.writes[index - part.start]
            contentHashes[index] = hash(
                write.kind, write.key, type: write.contentType, body: write.body,
                ttl: write.ttlSeconds)
        }
        return entry.requestHash == unknownContent
            ? entry.attempts?.fingerprint == fingerprint : entry.requestHash == hash(contentHashes)
    }

    private mutating func add(_ record: Record, _ requestInfo: RequestInfo, at dot: Dot) {
        let earlier: Receipt? = receipts[requestInfo.index]
        guard requestInfo.count == writeCount, earlier == nil || mergesByField else { return }
        receipts[requestInfo.index] = Receipt(
            dot: dot, live: (earlier?.live ?? []) + [dot], isNew: requestInfo.isNew,
            number: SerialNumber(record.extensions))
        if mergesByField { return }
        contentHashes[requestInfo.index] = Self.hash(
            record.kind, record.key, type: record.contentType, body: record.body,
            ttl: record.lifetime?.seconds)
    }

    /// Nil if too few of the writes are known.
    private var entry: IdempotencyEntry? {
        guard writeCount <= Self.smallWriteCount || receipts.count * Self.scopesMax >= writeCount
        else { return nil }
        let placeholder = Receipt(dot: nil, live: [], isNew: false)
        return IdempotencyEntry(
            requestHash: mergesByField ? Self.unknownContent : Self.hash(contentHashes),
            receipts: (0..<writeCount).map { receipts[$0]?.compacted ?? placeholder },
            attempts: attempts)
    }

    private static func hash(
        _ kind: Record.Kind, _ key: RecordKey, type: String, body: [UInt8], ttl: UInt32?
    ) -> Digest {
        var writer = WireWriter(reserving: body.count + 256)
        if let ttl {
            writer.u8(Lifetime.tag)
            writer.u32(ttl)
        }
        writer.u8(kind.rawValue)
        writer.medium(key.utf8)
        writer.short(type.utf8)
        writer.append(body)
        return Blake2b.hash(writer.bytes)
    }

    private static func hash(_ contentHashes: [Int: Digest]) -> Digest {
        var writer = WireWriter(reserving: contentHashes.count * 34)
        for (index, content) in contentHashes.sorted(by: { $0.key < $1.key }) {
            writer.u16(UInt16(clamping: index))
            writer.append(content)
        }
        return Blake2b.hash(writer.bytes)
    }
}
