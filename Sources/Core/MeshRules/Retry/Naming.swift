// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Requests that another server of the site took, so that a retry finds the first answer here.
///
/// A member can put any name into its records. So what a neighbour's records say is an answer only
/// to a request that asks for what they hold: whoever makes one up has to write what was asked for.
extension RecordTransaction {
    /// Remembers what a neighbour's records say of the requests that they are of.
    mutating func rememberNames(_ admitted: Admitted, _ traces: [[UInt8]: RequestTrace]) {
        let header = admitted.commit.header
        var told: [String: NeighboursWrites] = [:]
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let carried = RequestName(record.extensions) else { continue }
            let name = RequestNaming.neighbours(carried.name, in: header.scope)
            // What was told first stands.
            if work.answer(name) != nil { continue }
            // A record of a field does not tell what its request asked for; a fingerprint does.
            let (trace, isOfFields) = (traces[carried.name], admitted.merge == .fields)
            if isOfFields, trace == nil { continue }
            let dot = Dot(author: header.author, sequence: sequence)
            told[
                name,
                default: NeighboursWrites(
                    count: carried.count, trace: trace, isOfFields: isOfFields)
            ].add(record, carried, at: dot)
        }
        for (name, writes) in told.sorted(by: { $0.key < $1.key }) {
            if let answer = writes.answer { work.remember(name, answer) }
        }
    }

    /// The answer to a part of a request that a neighbour took, as far as its records tell.
    func neighboursAnswer(to part: RequestPart) -> [Receipt]? {
        guard let naming = part.naming else { return nil }
        let name = RequestNaming.neighbours(naming.name, in: part.scope)
        guard let told = work.answer(name), told.receipts.count == part.count,
            !isRevoked(told, in: part.scope)
        else { return nil }
        var writes: [Int: Digest] = [:]
        for (index, receipt) in told.receipts.enumerated() {
            if receipt.dot == nil { continue }
            guard part.writes.indices.contains(index - part.start) else { return nil }
            let write = part.writes[index - part.start]
            writes[index] = NeighboursWrites.content(
                write.kind, write.key, type: write.contentType, body: write.body)
        }
        let isSame =
            told.request == NeighboursWrites.unknownContent
            ? told.trace?.fingerprint == naming.fingerprint
            : told.request == NeighboursWrites.hash(writes)
        return isSame ? Array(told.receipts[part.start..<part.start + part.writes.count]) : nil
    }

    /// The receipt for a log entry that this same request wrote. A rebuild can save the entry and
    /// lose the stored receipt, and the retry must not be refused because its key exists.
    func logged(at index: Int, of part: RequestPart) -> Receipt? {
        guard let naming = part.naming else { return nil }
        let write = part.writes[index]
        let versions = live(write.key, in: part.scope)
        for version in versions {
            let record = version.record
            guard let carried = RequestName(record.extensions), carried.name == naming.name,
                carried.index == part.start + index, record.kind == write.kind,
                record.contentType == write.contentType, record.body == write.body
            else { continue }
            return Receipt(dot: version.dot, live: versions.map(\.dot), isNew: carried.isNew)
        }
        return nil
    }

    /// Whether a neighbour took a different request under the same idempotency key.
    func isKeyReused(_ part: RequestPart) -> Bool {
        guard let naming = part.naming,
            let told = work.answer(RequestNaming.neighbours(naming.name, in: part.scope)),
            let trace = told.trace
        else { return false }
        return trace.fingerprint != naming.fingerprint && !isRevoked(told, in: part.scope)
    }

    /// Whether a revocation has removed a record of an answer.
    func isRevoked(_ answer: StoredAnswer, in scope: Scope) -> Bool {
        answer.receipts.lazy.compactMap(\.dot).contains {
            $0.sequence > work.revoked.end(of: $0.author, in: scope) ?? .max
        }
    }

    /// Whether a rebuild may have lost a record of an answer.
    func isMissing(_ answer: StoredAnswer, in scope: Scope) -> Bool {
        answer.receipts.lazy.compactMap(\.dot).contains { input.missing.includes($0, in: scope) }
    }

    /// The trace of a request that this server is about to apply.
    func trace(of part: RequestPart, _ merge: MergeKind) -> RequestTrace? {
        part.naming.map {
            RequestTrace(
                fingerprint: $0.fingerprint, origin: stamp.next(wall: input.wall),
                marks: merge == .register || merge == .fields ? [upcomingDot(in: part.scope)] : [])
        }
    }

    /// Whether neighbours would miss a request if a version were left out of its own commit
    /// because a later record there supersedes it.
    static func hidesRequest(_ version: HeldVersion, by record: Record) -> Bool {
        if let entry = version.cell?.entries.last {
            return entry.count.isMultiple(of: UInt64(CounterSpecification.recentMax))
        }
        return RequestName(version.record.extensions).map {
            $0.name != RequestName(record.extensions)?.name
        } ?? false
    }
}

/// What records of one commit say of one request.
private struct NeighboursWrites {
    private let count: Int
    private var receipts: [Int: Receipt] = [:]
    private var writes: [Int: Digest] = [:]

    private let trace: RequestTrace?
    private let isOfFields: Bool

    /// Stands for the hash of the writes where the records do not show them.
    static let unknownContent = Digest.zero

    init(count: Int, trace: RequestTrace?, isOfFields: Bool) {
        (self.count, self.trace, self.isOfFields) = (count, trace, isOfFields)
    }

    mutating func add(_ record: Record, _ carried: RequestName, at dot: Dot) {
        let earlier = receipts[carried.index]
        guard carried.count == count, earlier == nil || isOfFields else { return }
        receipts[carried.index] = Receipt(
            dot: dot, live: (earlier?.live ?? []) + [dot], isNew: carried.isNew)
        if isOfFields { return }
        writes[carried.index] = Self.content(
            record.kind, record.key, type: record.contentType, body: record.body)
    }

    /// Writes of a request of which one record is enough. Of more, one in so many has to be here
    /// (a request can have so many scopes), or whoever names many and sends few would fill the
    /// memory.
    private static let fewWrites = 32
    private static let scopesMax = 16

    /// The answer; nil where too few of the writes are known.
    var answer: StoredAnswer? {
        guard count <= Self.fewWrites || receipts.count * Self.scopesMax >= count else {
            return nil
        }
        let nothing = Receipt(dot: nil, live: [], isNew: false)
        return StoredAnswer(
            request: isOfFields ? Self.unknownContent : Self.hash(writes),
            receipts: (0..<count).map { receipts[$0]?.kept ?? nothing }, trace: trace)
    }

    static func content(
        _ kind: Record.Kind, _ key: RecordKey, type: String, body: [UInt8]
    ) -> Digest {
        var writer = WireWriter(reserving: body.count + 256)
        writer.u8(kind.rawValue)
        writer.medium(key.utf8)
        writer.short(type.utf8)
        writer.append(body)
        return Blake2b.hash(writer.bytes)
    }

    static func hash(_ writes: [Int: Digest]) -> Digest {
        var writer = WireWriter(reserving: writes.count * 34)
        for (index, content) in writes.sorted(by: { $0.key < $1.key }) {
            writer.u16(UInt16(clamping: index))
            writer.append(content)
        }
        return Blake2b.hash(writer.bytes)
    }
}
