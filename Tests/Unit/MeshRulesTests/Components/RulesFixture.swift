// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshRules

/// The state that the components of one transaction work on, without a store.
///
/// The workspace knows the keys `a` and `b`, and the empty logs of this node and one neighbour. A
/// node has one log per scope in each of its writer generations. This node starts in `generation`,
/// and switches to `spareGeneration` if it needs new logs.
struct RulesFixture {
    static let registers: Scope = Scope("prices@site/s1")!
    static let counters: Scope = Scope("stock@site/s1")!
    static let generation: WriterGeneration = WriterGeneration(1 << 32)
    static let spareGeneration: WriterGeneration = WriterGeneration(2 << 32)
    private static let policies: [String: NamespacePolicy] = [
        "prices": .prices,
        "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
    ]

    /// A second machine with this node's key and generation.
    let clone: PeerWriter
    let neighbour: PeerWriter
    let context: RuleContext
    let input: RuleInput
    var work: Workspace = Workspace()
    var writer: LogWriter
    var followUps: FollowUps = FollowUps()
    private var ingester: CommitIngester

    /// - Parameters:
    ///   - ownHeads: This node's logs in the scope of registers, by writer generation.
    ///   - lineageLength: The most generations in a chain in which each continues the earlier ones.
    init(ownHeads: [WriterGeneration: LogHead] = [:], lineageLength: Int = 64) throws {
        let mesh = try TestMesh()
        var peers: [PeerWriter] = ["own", "neighbour"].map {
            PeerWriter(mesh.identity($0), generation: Self.generation.value)
        }
        for index in peers.indices { peers[index].policies = Self.policies }
        (clone, neighbour) = (peers[0], peers[1])
        context = RuleContext(
            root: mesh.root, key: clone.identity.nodeKey,
            certificates: [clone.identity.certificate],
            lineageLengthMax: lineageLength)
        input = RuleInput(
            generation: Self.generation, earlierGenerations: [], hasClockJumped: false,
            isFeedAhead: false,
            spareGeneration: Self.spareGeneration, spareEpoch: [7], lastTimestamp: HybridTime(0),
            wallMilliseconds: 1_700_000_000_000,
            rightsDirectory: RightsDirectory(own: peers[0].author.node, site: "s1"))
        writer = LogWriter(context, input: input)
        ingester = CommitIngester(context, input: input)

        var loaded = ReadResults()
        for (namespace, policy) in Self.policies {
            let write: Write = try mesh.define(namespace, policy)
            let record = Record(
                kind: .put, stamp: HybridTime(1), key: write.key, context: .empty, contentType: "",
                body: write.body)
            loaded.keys[KeyName(scope: NamespacePolicy.scope, key: write.key)] = [
                RecordVersion(dot: peers[1].dot(1), id: .zero, record: record, merge: .log)
            ]
        }
        for scope in [Self.registers, Self.counters] {
            for key in ["a", "b"] {
                loaded.keys[KeyName(scope: scope, key: try RecordKey(key))] = []
            }
            for peer in peers {
                let log = LogName(scope: scope, author: peer.author)
                (loaded.commits[log], loaded.records[log]) = ([], [])
                loaded.certificates[peer.author.node] = [peer.identity.certificate]
            }
        }
        loaded.logsByNode[NodeLogsID(scope: Self.registers, node: context.node)] = NodeLogs(
            ownHeads)
        work.load(loaded)
    }

    var gaps: HistoryGaps { ingester.counterGaps.gaps }

    func values(_ key: String) throws -> [String] {
        work.liveVersions(try RecordKey(key), in: Self.registers)
            .map { String(decoding: $0.record.body, as: UTF8.self) }.sorted()
    }

    /// Appends a register's value through the log writer alone.
    @discardableResult
    mutating func append(_ key: String, _ text: String) throws -> Dot {
        let dot: Dot = writer.nextDot(
            of: Self.registers, under: clone.policy(of: "prices"), merge: .register, in: &work,
            followUps: &followUps)
        writer.append(
            try clone.record(key, text), at: dot, merge: .register, to: Self.registers, in: &work,
            followUps: &followUps)
        return dot
    }

    /// Signs the appended records as commits, and returns all commits of this node so far.
    @discardableResult
    mutating func sign() -> [Commit] {
        writer.signDrafts(in: &work)
        return writer.committed.flatMap(\.commits)
    }

    @discardableResult
    mutating func write(_ request: WriteRequest) throws(WriteRefusal) -> [Receipt] {
        try RequestWriter(context, input: input)
            .write(request.parts, with: &writer, in: &work, followUps: &followUps)
    }

    @discardableResult
    mutating func ingest(
        _ message: CommitsMessage, from sender: ReceivedCommits.Sender = .author
    ) throws -> IngestOutcome {
        writer.signDrafts(in: &work)
        return ingester.ingest(
            ReceivedCommits(message, from: sender),
            records: try message.commits.map { try $0.records.map { try Record(decoding: $0) } },
            localAuthor: &writer.author, in: &work, followUps: &followUps)
    }

    /// Returns a fork: two commits that one author signed for sequence number 1, each of which
    /// writes the key `a`. The commit with the lower ID wins the fork, and comes first.
    func fork(by peer: PeerWriter) throws -> [(commit: Commit, value: String)] {
        try ["x", "y"].map { (peer.commit(Self.registers, [try peer.record("a", $0)]), $0) }
            .sorted { $0.0.header.id(in: context.mesh) < $1.0.header.id(in: context.mesh) }
    }

    static func put(_ key: String, _ text: String, if condition: Write.Condition = .none) throws
        -> Write
    {
        Write(.put, try RecordKey(key), body: Array(text.utf8), condition: condition)
    }

    static func increment(_ amount: Int64, named name: String, hasFloor: Bool = false) throws
        -> WriteRequest
    {
        WriteRequest(
            scope: counters,
            writes: [Write(.increment(amount, hasFloor: hasFloor), try RecordKey("a"))],
            idempotency: (name, Blake2b.hash(Array("\(amount)".utf8))))
    }
}
