// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
package import MeshReplication
package import MeshRules
internal import MeshSQLite
package import MeshStore
package import MeshTrust
internal import Synchronization

/// An in-memory reference implementation of `RecordStore`, with which tests compare the databases.
///
/// It is neither fast nor durable, and recomputes digests on every read.
package final class DictionaryRecords: RecordStore {
    private let state: Mutex<State>
    private let root: RootDocument
    package let notifier: CommitNotifier = CommitNotifier()
    package let readers = ReaderPool(count: 1)
    private let keyReads = Mutex<Int>(0)

    /// How many keys were read outside transactions.
    package var keyReadCount: Int { keyReads.withLock { $0 } }

    package init(root: RootDocument) {
        self.root = root
        state = Mutex(State())
    }

    struct Row {
        var id: Digest
        var record: Record
        var bytes: [UInt8]
        var merge: MergeKind
        var position: UInt64
        var superseded: (number: UInt64, by: Dot, undo: UndoBucket)?
    }

    struct CommitRow {
        let header: CommitHeader
        let signature: Signature
        let proof: CommitProof
        let parity: LeafParity
    }

    struct Log {
        var head = LogHead.none
        var end: (header: CommitHeader, signature: Signature)?
        var commits: [UInt64: CommitRow] = [:]
        var rows: [UInt64: Row] = [:]
        var holes: Set<UInt64> = []
    }

    struct State {
        var logs: [LogName: Log] = [:]
        var notices: [KeyName: UInt64] = [:]
        var losers: [Digest: (number: UInt64, node: NodeID, message: CommitsMessage?)] = [:]
        var evidence: [LogName: [(header: CommitHeader, signature: Signature)]] = [:]
        var certificates: [NodeID: [Certificate]] = [:]
        var revocations: [Revocation] = []
        var responses: [String: IdempotencyEntry] = [:]
        var marks: [String: [UInt8]] = [:]
        var position: UInt64 = 0
        var lease: UInt64 = 0
        var stored: StoredStart?
        var epochs: [(name: [UInt8], start: UInt64)] = []
        var commitsWritten = 0
        /// The time of the present transaction.
        var wall: UInt64 = 0

        var end: FeedPosition { FeedPosition(column: position) }

        mutating func advance() { position = end.next(at: wall).column }

        func written(_ generation: WriterGeneration, of node: NodeID) -> UInt64 {
            logs.filter { $0.key.author == Author(node: node, generation: generation) }
                .reduce(0) { $0 + $1.value.head.frontier }
        }
    }

    private let nextError = Mutex<(@Sendable () -> StoreError)?>(nil)

    /// Makes only the next transaction fail. `error` is called during that transaction.
    package func failOnce(_ error: @escaping @Sendable () -> StoreError) {
        nextError.withLock { $0 = error }
    }

    /// How often the row of a commit, with its proof, was written.
    package var commitsWritten: Int { state.withLock(\.commitsWritten) }

    package func acquireLease(
        _ start: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        state.withLock { state in
            let decision = start(
                state.stored.map { previous in
                    StoredStart(
                        node: previous.node, generation: previous.generation,
                        incarnation: previous.incarnation,
                        epoch: previous.epoch, position: state.end,
                        recordsWritten: state.written(previous.generation, of: previous.node))
                })
            state.lease += 1
            state.stored = StoredStart(
                node: decision.node, generation: decision.generation,
                incarnation: decision.incarnation,
                epoch: decision.epoch, position: state.end, recordsWritten: decision.recordsWritten)
            if state.epochs.last?.name != decision.epoch {
                state.epochs.append((decision.epoch, state.position))
            }
            return WriterLease(
                number: state.lease, start: decision, feedEnd: state.end)
        }
    }

    package func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<CommittedTransaction, StoreError>) -> Void
    ) {
        if let error = nextError.withLock({ $0.take() }) { return done(.failure(error())) }
        let result: Result<CommittedTransaction, StoreError> = state.withLock { state in
            guard state.lease == lease.number else { return .failure(.leaseLost) }
            var transaction = transaction
            let before = state.position
            state.wall = transaction.input.wallMilliseconds
            var needs = transaction.begin()
            while true {
                let facts = DictionarySnapshot(state, root).fetch(needs)
                switch transaction.resume(facts) {
                case .more(let changes, let more):
                    for change in changes { state.apply(change, in: root.meshID) }
                    needs = more
                case .done(let changes, let conclusion):
                    for change in changes { state.apply(change, in: root.meshID) }
                    return .success(
                        CommittedTransaction(
                            outcome: conclusion, feedEnd: state.end,
                            hasChanged: state.position != before || conclusion.newFeedEpoch != nil,
                            corruptItems: []))
                }
            }
        }
        if case .success(let committed) = result { notifier.publish(committed, under: lease) }
        done(result)
    }

    package func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        let snapshot = DictionarySnapshot(state.withLock { $0 }, root)
        defer { keyReads.withLock { $0 += snapshot.keyReads } }
        return try body(snapshot)
    }

    package func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        try body(DictionarySnapshot(state.withLock { $0 }, root))
    }

    package func save(_ certificate: Certificate) throws {
        state.withLock { state in
            var list = state.certificates[certificate.node] ?? []
            if !list.contains(certificate) { list.append(certificate) }
            state.certificates[certificate.node] = list.sorted {
                $1.ticket.serial.lexicographicallyPrecedes($0.ticket.serial)
            }
        }
    }

    package func close() {}
}

extension DictionaryRecords.State {
    private mutating func removeLog(_ log: LogName) {
        logs[log]?.end = nil
        logs[log]?.head = .none
        evidence[log] = nil
    }

    private mutating func saveLoser(_ hash: Digest, of node: NodeID, _ message: CommitsMessage?) {
        let existing = losers[hash]
        if existing != nil, message == nil { return }
        let merged = message.map { existing?.message?.merging($0) ?? $0 }
        losers[hash] = (UInt64(losers.count) + 1, node, merged)
    }

    fileprivate mutating func apply(_ change: StoreChange, in mesh: MeshID) {
        switch change {
        case .insert(let new):
            advance()
            guard let record = try? Record(decoding: new.bytes) else { return }
            logs[new.log, default: .init()].rows[new.sequence] = .init(
                id: new.id, record: record, bytes: new.bytes, merge: new.merge, position: position,
                superseded: new.superseded.map { (position, $0.by, $0.undo) })
        case .supersede(let log, let sequence, let by, let undo),
            .setSuccessor(let log, let sequence, let by, let undo):
            advance()
            logs[log]?.rows[sequence]?.superseded = (position, by, undo)
        case .revive(let log, let sequence):
            advance()
            logs[log]?.rows[sequence]?.superseded = nil
            logs[log]?.rows[sequence]?.position = position
        case .remove(let log, let sequence): remove(log, sequence)
        case .truncateLog(let log, let first):
            for sequence in (logs[log]?.rows.keys.sorted() ?? []) where sequence >= first {
                remove(log, sequence)
            }
            var content = logs[log, default: .init()]
            content.commits = content.commits.filter { $0.key < first }
            content.holes = content.holes.filter { $0 < first }
            logs[log] = content
        case .storeCommit(let header, let signature, let proof, let parity):
            commitsWritten += 1
            logs[header.log, default: .init()].commits[header.first] = .init(
                header: header, signature: signature, proof: proof, parity: parity)
        case .removeCommit(let log, let first): logs[log]?.commits[first] = nil
        case .setHead(let log, let head, let header, let signature):
            logs[log, default: .init()].head = head
            logs[log]?.end = (header, signature)
        case .removeLog(let log): removeLog(log)
        case .removeLosingCommit(let name): losers[name] = nil
        case .removeFeedNotices(let scope, let last):
            for name in selectNotices(of: scope, through: last).keys { notices[name] = nil }
        case .setMetadata(let name, let value): marks[name] = value
        case .reportKeyChange(let name):
            advance()
            notices[name] = position
        case .repairHash, .removeCorrupt, .markUnsigned: break
        case .markMissing(let log, let sequence): logs[log]?.holes.insert(sequence)
        case .markRepaired(let log, let range):
            var content = logs[log, default: .init()]
            content.holes = content.holes.filter { !range.contains($0) }
            logs[log] = content
        case .storeEvidence(let log, let headers): saveEvidence(headers, of: log, in: mesh)
        case .removeEvidence(let log): evidence[log] = nil
        case .storeLosingCommit(let name, let node, let message): saveLoser(name, of: node, message)
        case .storeRevocation(let revocation):
            if !revocations.contains(revocation) { revocations.append(revocation) }
        case .storeIdempotencyEntry(let name, let response): responses[name] = response
        case .beginGeneration(let generation):
            guard let old = stored else { return }
            stored = StoredStart(
                node: old.node, generation: generation, incarnation: old.incarnation,
                epoch: old.epoch,
                position: end, recordsWritten: old.recordsWritten)
        case .beginFeedEpoch(let name, let keepsEarlier):
            guard let old = stored else { return }
            epochs = (keepsEarlier ? epochs : []) + [(name: name, start: position)]
            stored = StoredStart(
                node: old.node, generation: old.generation, incarnation: old.incarnation,
                epoch: name, position: end, recordsWritten: old.recordsWritten)
        }
    }

    func selectNotices(of scope: Scope?, through last: FeedPosition) -> [KeyName: UInt64] {
        notices.filter { $0.value <= last.column && (scope == nil || $0.key.scope == scope) }
    }

    private mutating func saveEvidence(_ headers: [SignedHeader], of log: LogName, in mesh: MeshID)
    {
        let known = evidence[log] ?? []
        let all =
            known
            + headers.filter { signed in !known.contains { $0.header == signed.header } }
            .map { ($0.header, $0.signature) }
        let retained = RecordTransaction.evidenceToRetain(all.map(\.header), in: mesh)
        evidence[log] = all.filter { retained.contains($0.header) }
    }

    private mutating func remove(_ log: LogName, _ sequence: UInt64) {
        guard let row = logs[log]?.rows.removeValue(forKey: sequence), row.superseded == nil else {
            return
        }
        advance()
        notices[KeyName(scope: log.scope, key: row.record.key)] = position
    }
}

extension TestMesh {
    /// Creates a store that is backed by `DictionaryRecords`.
    package func dictionaryStore(
        _ identity: DataDirectory.Identity, _ records: DictionaryRecords? = nil
    ) throws -> Store {
        try Store(
            records: records ?? DictionaryRecords(root: root),
            localState: SQLiteLocalState(path: path(identity) + "-notes"),
            identity: identity, lock: nil,
            wallMilliseconds: { 1_700_000_000_000 })
    }
}
