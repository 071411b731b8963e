// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Previews an erasure: finds the stored versions of the selected keys, tombstones included.
///
/// An erasure destroys the versions written before a given time. If server A's clock is ahead, A's
/// versions look newer than the erasure and would survive. The erasure therefore also lists
/// cutoffs. The cutoff (A, 40) destroys the matching versions up to entry 40 of A's log.
struct ErasureSearch {
    private static let examplesMax = 10
    private static let keysPerRead = 500
    private static let precautionaryCutoffsMax = 64

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let keys: [RecordKey]
    private let prefix: [UInt8]?
    private let scopes: [Scope]
    /// A scope that is listed even without matches, because an offline server may hold the keys.
    private let alwaysReported: Scope?

    /// Error messages never quote a key, since they may be logged.
    init(_ selection: ErasureSelection, in writer: StoreWriter) throws {
        self.writer = writer
        prefix = selection.prefix.map { Array($0.utf8) }
        keys = try Set((selection.keys ?? []).map { try RecordKey($0) }).sorted()
        guard (prefix == nil) != keys.isEmpty else {
            throw MeshError(.erasureRefused, "give either keys or a prefix")
        }
        guard keys.count <= Erasure.targetsMax else {
            throw MeshError(.limit, "an erasure can name at most \(Erasure.targetsMax) keys")
        }
        guard (1...RecordKey.byteCountMax).contains(prefix?.count ?? 1) else {
            throw MeshError(.badKey, "a prefix must have 1 to \(RecordKey.byteCountMax) bytes")
        }
        let (name, resolver) = (selection.namespace, ScopeResolver(store: writer.reader))
        let isPerSite = try resolver.applicationPolicy(of: name).audience == .site
        let defaultScope = try resolver.scope(of: name, site: selection.site)
        // An earlier policy may have left records under another audience.
        let stored = try writer.reader.scopes().filter { $0.namespace == name }
        guard let site = selection.site else {
            (scopes, alwaysReported) = (stored, isPerSite ? nil : defaultScope)
            return
        }
        let scope = Scope(namespace: name, audience: .site(site))
        guard isPerSite || stored.contains(scope) else {
            throw MeshError(.badSite, "'\(name)' does not keep its records per site; omit the site")
        }
        (scopes, alwaysReported) = ([scope], scope)
    }

    func run(on clock: any NodeClock) throws -> ErasurePreview {
        var (results, unmatched) = ([ErasurePreview.Matches](), Set(keys))
        let start = clock.wallMilliseconds
        for scope in Set(scopes + [alwaysReported].compactMap(\.self)).sorted() {
            var matches = ErasurePreview.Matches(scope: scope.description)
            var collector = CutoffCollector(
                cutoffNeededAfter: start - min(start, ErasurePreview.clockSkewMsMax))
            try forEachMatch(in: scope) { key, versions in
                unmatched.remove(key)
                matches.keys += 1
                if matches.keys <= Self.examplesMax { matches.examples.append(key.description) }
                for version in versions { collector.add(version) }
            }
            guard matches.keys > 0 || scope == alwaysReported else { continue }
            let heads = try store.read { try $0.heads(in: scope, limit: .max) }
            let futureDated: [Dot] = try writer.purges.futureDatedDots(in: scope)
            let (cutoffs, omitted) = try collector.cutoffs(heads, futureDated: futureDated)
            // The API calls a cutoff a "place". `life` identifies one of the node's logs.
            matches.omittedPlaces = omitted > 0 ? omitted : nil
            matches.places = cutoffs.map {
                ErasurePreview.Place(
                    node: $0.author.node.description,
                    life: String($0.author.generation.value, radix: 16),
                    sequence: $0.sequence)
            }
            results.append(matches)
        }
        return ErasurePreview(
            timeMs: clock.wallMilliseconds, scopes: results,
            unmatched: unmatched.sorted().map(\.description))
    }

    private func forEachMatch(in scope: Scope, _ visit: (RecordKey, [RecordVersion]) -> Void) throws
    {
        guard let prefix else {
            return try store.read { snapshot in
                for key in keys {
                    let versions = try snapshot.versions(of: KeyName(scope: scope, key: key))
                    if !versions.isEmpty { visit(key, versions.map(\.version)) }
                }
            }
        }
        var last: [UInt8]?
        while true {
            try Task.checkCancellation()
            let page = try store.read {
                try $0.states(
                    in: scope, from: last ?? prefix, including: last == nil, limit: Self.keysPerRead
                )
            }
            for (bytes, versions) in page {
                guard bytes.starts(with: prefix) else { return }
                if let key = versions.first?.version.record.key {
                    visit(key, versions.map(\.version))
                }
            }
            guard page.count == Self.keysPerRead else { return }
            last = page.last?.key
        }
    }

    struct CutoffCollector {
        /// A version with a later timestamp may look newer than the erasure, and needs a cutoff.
        let cutoffNeededAfter: UInt64
        var required: [Author: UInt64] = [:]
        /// Each author's highest sequence number among the matches and the versions they replaced.
        /// The timestamps of replaced versions are unknown, so these cutoffs are a precaution.
        var highestSeen: [Author: UInt64] = [:]

        mutating func add(_ version: RecordVersion) {
            for dot in version.record.context.dots + [version.dot] {
                highestSeen[dot.author] = max(highestSeen[dot.author] ?? 0, dot.sequence)
            }
            guard version.record.stamp.milliseconds > cutoffNeededAfter else { return }
            required[version.dot.author] = highestSeen[version.dot.author]
        }

        /// Returns the required cutoffs and as many others as an erasure can hold, and how many of
        /// the logs in `futureDated` it cannot hold.
        ///
        /// - Parameter heads: The end of each log. A node's earlier logs may contain the keys, but
        ///   version vectors omit earlier logs. The end of each such log becomes a cutoff.
        /// - Parameter futureDated: Expired log entries with timestamps in the future. The entries
        ///   remain only in archives and backups. Their keys are unknown, so any entry might match.
        func cutoffs(_ heads: [(log: LogName, head: LogHead)], futureDated: [Dot]) throws
            -> (cutoffs: [Dot], omitted: Int)
        {
            guard required.count <= Erasure.cutoffsMax else {
                throw MeshError(
                    .limit,
                    "more than \(Erasure.cutoffsMax) writers have matching versions from the last minute or the future; select fewer keys"
                )
            }
            let nodes = Set(highestSeen.keys.map(\.node))
            let logsOfSameNodes = heads.filter {
                nodes.contains($0.log.author.node) && $0.head.frontier > 0
            }
            let precautionary =
                highestSeen.map { Dot(author: $0, sequence: $1) }.sorted()
                + logsOfSameNodes.map { Dot(author: $0.log.author, sequence: $0.head.frontier) }
            let all: [Dot] =
                required.map { Dot(author: $0, sequence: $1) }
                + futureDated + precautionary.prefix(ErasureSearch.precautionaryCutoffsMax)
            // An erasure has one cutoff for each log, however often `all` names that log.
            var logs: Set<Author> = []
            for dot in all where logs.count < Erasure.cutoffsMax { logs.insert(dot.author) }
            let kept: [Dot] = all.filter { logs.contains($0.author) }
            return (Context(kept).dots, futureDated.count { !logs.contains($0.author) })
        }
    }
}
