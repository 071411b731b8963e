// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// Reads the disk of every server that a response names, and checks that it has what was promised.
final class ConfirmationAudit {
    typealias LiveVersions = [KeyName: [RecordVersion]]
    private typealias Graph = VersionGraph<Author>

    /// Changes whenever a disk may have lost something that its server has vouched for.
    struct DiskMark: Equatable {
        var losses: Int = 0
        /// A server cannot know of corruption before it reads the page, so each find is a loss.
        var corruptionFinds: [Int] = []
    }

    /// What a response promises about each server that it names.
    struct Promise {
        let server: SimulatedNode
        let scopes: [Scope]
        /// The versions that the request wrote or relied on.
        let versions: [(name: KeyName, version: RecordVersion)]
        /// The writes that must then survive the loss of the server's disk.
        let ids: [Oracle.WriteID]
        /// Every disk's mark when the request ran.
        let marks: [Oracle.DiskID: DiskMark]
    }

    private enum Verdict {
        case holds, exempt, unreadable
        case lacks(String)
    }

    /// A response counts as checked once every server that it names has kept the promise.
    private final class Response {
        let promise: Promise
        var serversLeft: Int

        init(promise: Promise, serversLeft: Int) {
            self.promise = promise
            self.serversLeft = serversLeft
        }
    }

    private(set) var responseCount: Int = 0
    /// The other responses are exempt, including those that name a server which never restarts.
    private(set) var checkedCount: Int = 0

    private let log: RunLog
    private let fleet: Fleet
    private let history: History
    private let model: ClientModel
    private var graphs: [KeyName: Graph] = [:]
    /// Promises about servers that were down. A server and its clones share one entry.
    private var deferred: [(response: Response, machines: [SimulatedNode])] = []

    init(log: RunLog, fleet: Fleet, history: History, model: ClientModel) {
        self.log = log
        self.fleet = fleet
        self.history = history
        self.model = model
    }

    // MARK: Promises

    /// Reads a request's keys. Returns nil if a fault prevents that.
    func liveVersions(of request: WriteRequest, at node: SimulatedNode) -> LiveVersions? {
        read(Self.writes(of: request).map { $0.name }, at: node)
    }

    /// The writes of all parts, in the order of their receipts.
    private static func writes(of request: WriteRequest) -> [(name: KeyName, write: Write)] {
        var writes: [(name: KeyName, write: Write)] = []
        for part in [request.first] + request.others {
            for write in part.writes {
                writes.append((KeyName(scope: part.scope, key: write.key), write))
            }
        }
        return writes
    }

    /// Call this for every write, at the moment at which the server has stored or replayed it.
    ///
    /// - Returns: Nil if a fault prevents reading the server's store.
    func promise(
        for request: WriteRequest, _ receipts: [Receipt], ids: [Oracle.WriteID],
        before: LiveVersions?, at node: SimulatedNode
    ) -> Promise? {
        guard let before, let after = liveVersions(of: request, at: node) else { return nil }
        var versions: [(name: KeyName, version: RecordVersion)] = []
        var recorded: Set<KeyName> = []
        for ((name, write), receipt) in zip(Self.writes(of: request), receipts) {
            let held: [RecordVersion] = before[name] ?? []
            let isFirst: Bool = recorded.insert(name).inserted
            for version in after[name] ?? [] {
                let isNew: Bool = !held.contains { $0.dot == version.dot }
                // A corrupt server may replace versions that it no longer shows.
                if isNew, isFirst, version.merge != .counter, !node.isCorrupt {
                    graphs[name, default: Graph()]
                        .write(Self.vertex(version), over: held.map(Self.vertex))
                }
                if Self.relies(write, receipt, on: version, isNew: isNew) {
                    versions.append((name, version))
                }
            }
        }
        let marks = Dictionary(uniqueKeysWithValues: fleet.nodes.map { ($0.index, mark(of: $0)) })
        let scopes: [Scope] = [request.scope] + request.others.map(\.scope)
        return Promise(server: node, scopes: scopes, versions: versions, ids: ids, marks: marks)
    }

    private static func relies(
        _ write: Write, _ receipt: Receipt, on version: RecordVersion, isNew: Bool
    ) -> Bool {
        switch write.effect {
        case .put, .delete: return true
        case .patch(let body):
            let fields: [FieldObject.Member] = (try? FieldObject.members(of: body)) ?? []
            return isNew || fields.contains { $0.name == version.record.part }
        case .increment:
            // Increments commute, so a new one does not rely on the other servers' cells.
            guard let dot = receipt.dot, !receipt.isReplayed else { return true }
            return version.dot.author == dot.author
        }
    }

    // MARK: Checks

    /// Counts a response whose promise a fault has kept the audit from reading.
    func recordUnchecked() { responseCount += 1 }

    /// Checks a response, whether or not it has reached its level.
    func check(_ confirmation: Confirmation, of promise: Promise, at level: AckLevel) {
        log.mark(confirmation.isMet ? .acknowledged : .acknowledgedLess)
        responseCount += 1
        let holders: [NodeID] = Set(confirmation.holders).sorted()
        let response = Response(promise: promise, serversLeft: holders.count)
        var sites: [String] = []
        for holder in holders {
            let machines: [SimulatedNode] = fleet.nodes.filter { $0.id == holder }
            guard let site = machines.first?.site else {
                return log.fail("\(promise.server.name) names \(holder), which does not exist")
            }
            sites.append(site)
            check(response, onAnyOf: machines)
        }
        guard confirmation.isMet, !promise.versions.isEmpty,
            !Self.reaches(level, of: promise, withServersAt: sites)
        else { return }
        log.fail("\(promise.server.name) confirms \(level.name) with servers at \(sites)")
    }

    /// - Parameter sites: The site of each server that has the request.
    static func reaches(_ level: AckLevel, of promise: Promise, withServersAt sites: [String])
        -> Bool
    {
        switch level {
        case .local: true
        case .site(let count): sites.count(where: { $0 == promise.server.site }) >= count
        case .central: sites.contains("centre")
        case .delivered:
            promise.scopes.allSatisfy { scope in
                sites.contains(where: { scope.audience == .site($0) })
            }
        }
    }

    /// Checks what was promised of a server while it was down, before it can catch up.
    func checkDeferred(at node: SimulatedNode) {
        for (response, machines) in exchange(&deferred, with: []) {
            if machines.contains(where: { $0 === node }) {
                check(response, onAnyOf: machines)
            } else {
                deferred.append((response, machines))
            }
        }
    }

    /// Whether the accepting server now lacks a promised version and any certain successor.
    func isLost(_ promise: Promise) -> Bool {
        switch inspect(promise.server, for: promise) {
        case .lacks, .exempt: true
        case .holds, .unreadable: false
        }
    }

    private func check(_ response: Response, onAnyOf machines: [SimulatedNode]) {
        let promise: Promise = response.promise
        var unreadable: [SimulatedNode] = []
        var reasons: [String] = []
        for machine in machines {
            switch verdict(on: promise, at: machine) {
            case .holds:
                response.serversLeft -= 1
                if response.serversLeft == 0 { checkedCount += 1 }
                return recordReplica(of: promise, at: machine)
            case .exempt: return log.mark(.replicaExempt)
            case .unreadable: unreadable.append(machine)
            case .lacks(let what): reasons.append("\(machine.name), which lacks \(what)")
            }
        }
        guard unreadable.isEmpty else { return deferred.append((response, unreadable)) }
        log.fail(
            "\(promise.server.name) has confirmed a copy on \(reasons.joined(separator: "; "))")
    }

    private func verdict(on promise: Promise, at node: SimulatedNode) -> Verdict {
        let verdict: Verdict = inspect(node, for: promise)
        if case .holds = verdict { return verdict }
        // Only a loss since the request ran is an excuse.
        return mark(of: node) == promise.marks[node.index, default: DiskMark()] ? verdict : .exempt
    }

    private func inspect(_ node: SimulatedNode, for promise: Promise) -> Verdict {
        guard let live = read(promise.versions.map(\.name), at: node) else {
            return node.disk.contents.isEmpty ? .lacks("its disk") : .unreadable
        }
        var verdict: Verdict = .holds
        for (name, version) in promise.versions {
            switch coverage(of: version, named: name, by: live[name] ?? []) {
            case .covered: break
            case .uncertain: verdict = .exempt
            case .missing:
                let dots: [Dot] = (live[name] ?? []).map(\.dot)
                return .lacks("\(version.dot) of '\(name.key)' in \(name.scope), and has \(dots)")
            }
        }
        return verdict
    }

    private func coverage(of version: RecordVersion, named name: KeyName, by live: [RecordVersion])
        -> Graph.Coverage
    {
        guard version.merge != .counter else {
            let counts: [Author: UInt64] = Self.incrementCounts(in: live)
            let isCovered: Bool = Self.incrementCounts(in: [version]).allSatisfy {
                $0.value <= counts[$0.key, default: 0]
            }
            if isCovered { return .covered }
            // Any later cell of the author may have replaced this one, and then been undone.
            return mayBeUndone(.max, of: version.dot.author, in: name.scope) ? .uncertain : .missing
        }
        if history.oracle.isByzantine(ClientModel.cell(name.scope, name.key)) { return .uncertain }
        return graphs[name, default: Graph()].coverage(
            of: Self.vertex(version), by: live.map(Self.vertex),
            mayBeUndone: { mayBeUndone($1, of: $0, in: name.scope) })
    }

    private func mayBeUndone(_ sequence: UInt64, of author: Author, in scope: Scope) -> Bool {
        let name = LogName(scope: scope, author: author)
        return fleet.isCutOff(sequence, of: name) || history.mayBeForked(sequence, of: name)
    }

    /// From now on the oracle requires the request to survive the loss of its server's disk.
    private func recordReplica(of promise: Promise, at node: SimulatedNode) {
        guard !node.isCorrupt else { return }
        history.oracle.recordReplicas(Set(promise.ids), on: node.index)
        for (name, _) in promise.versions {
            let state: KeyState? = node.readStore(reportingTo: log) {
                try $0.reader.get(name.key, in: name.scope)
            }
            for (cell, values) in model.visibleWrites(state, of: name.key, in: name.scope) {
                history.observe(cell, shows: values, at: node)
            }
        }
    }

    // MARK: Reading

    private func read(_ names: [KeyName], at node: SimulatedNode) -> LiveVersions? {
        // A read that finds corruption starts a transaction.
        defer { node.store?.writer.waitUntilIdle() }
        return node.readStore(reportingTo: log) { store -> LiveVersions? in
            try store.reader.read { snapshot -> LiveVersions in
                var live: LiveVersions = [:]
                for name in names {
                    live[name] = try snapshot.versions(of: name).map { $0.version }
                }
                return live
            }
        }
    }

    private func mark(of node: SimulatedNode) -> DiskMark {
        let finds: [Int] = [node.process, node.store?.reader.corruptionEvents ?? 0]
        return DiskMark(
            losses: history.lossCount(of: node), corruptionFinds: node.isCorrupt ? finds : [])
    }

    private static func vertex(_ version: RecordVersion) -> Graph.Version {
        Graph.Version(
            writer: version.dot.author, sequence: version.dot.sequence, hash: version.id.array,
            field: version.record.part)
    }

    /// How many increments of each writer generation a counter's cells include.
    private static func incrementCounts(in versions: [RecordVersion]) -> [Author: UInt64] {
        var counts: [Author: UInt64] = [:]
        for version in versions {
            for entry in version.cell?.entries ?? [] {
                let author = Author(node: version.dot.author.node, generation: entry.generation)
                counts[author] = max(counts[author, default: 0], entry.count)
            }
        }
        return counts
    }
}
