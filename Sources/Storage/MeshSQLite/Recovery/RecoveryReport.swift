// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// What one rebuild of a corrupt database saved and what it may have lost. The rebuild is followed
/// by a refill, in which peers resend the records that are missing.
struct RecoveryReport: Codable, Equatable, Sendable {
    /// The sequence numbers that have no record in a log that this server wrote. A gap is harmless
    /// if the record was overwritten and then deleted on purpose. This server cannot tell by
    /// itself, so a gap counts as lost until a peer shows otherwise.
    struct LogGaps: Codable, Equatable {
        /// The log's writer generation. The JSON format calls it `life`.
        let life: UInt64
        var ranges: [ClosedRange<UInt64>]
        /// If peers were behind on this log after the rebuild, the lowest sequence number at which
        /// a peer's copy ended. Nil if no peer was behind.
        var sentAfter: UInt64?

        func log(of node: NodeID, in scope: Scope) -> LogName {
            LogName(scope: scope, author: Author(node: node, generation: WriterGeneration(life)))
        }

        /// Removes the gaps up to `sentAfter`, or all gaps if no peer was behind. Call this once a
        /// peer's copy of the log equals the local copy.
        ///
        /// Suppose that the gaps are 3...4 and 8...9, and `sentAfter` is 6. The peer received the
        /// log up to 6 before the corruption. The peer lacks records 3 and 4 too, so both were
        /// overwritten. The peer never received records 8 and 9, so both may be lost.
        mutating func removeHarmlessGaps() {
            let replicated = sentAfter ?? .max
            ranges = ranges.filter { $0.upperBound > replicated }
                .map { max($0.lowerBound, replicated + 1)...$0.upperBound }
        }
    }

    /// A scope (a namespace's unit of replication) that was not salvaged completely: a *shortfall*.
    struct IncompleteScope: Codable, Equatable {
        let scope: String
        /// An upper bound on the live records that were not salvaged.
        var missing: Int
        var ownLogs: [LogGaps]
    }

    /// The most gaps that a report lists. With more gaps, the loss is reported as unknown.
    private static let maxRanges = 10_000

    /// Milliseconds since 1970.
    let time: UInt64
    let cause: String
    /// Live records in the rebuilt database, including tombstones.
    var salvagedRecords = 0
    /// Whether the data needed to count the loss was itself lost.
    var isExtentUnknown = false
    var shortfalls: [IncompleteScope] = []
    /// Whether the server has caught up with its peers since.
    var isRefilled = false
    /// By scope, an upper bound on this server's own writes that no peer has returned.
    var lostWrites: [String: Int] = [:]
    /// By scope, the holes that this rebuild made in this server's logs. Earlier releases omit it.
    var ownHoles: [String: [LogGaps]]?

    /// Whether records are missing that peers may still supply.
    var awaitsRefill: Bool { !isRefilled && (isExtentUnknown || !shortfalls.isEmpty) }

    /// Describes the lost writes; nil if none were lost.
    var loss: String? {
        if isExtentUnknown { return "any writes that had not reached another server are lost" }
        if lostWrites.isEmpty { return nil }
        let scopes = lostWrites.keys.sorted().joined(separator: ", ")
        return "up to \(lostWrites.values.reduce(0, &+)) writes accepted here are lost in \(scopes)"
    }

    var summary: String {
        let date = Date(timeIntervalSince1970: Double(time / 1000)).formatted(.iso8601)
        return "the database was rebuilt at \(date) (\(cause))"
    }

    mutating func add(_ shortfall: IncompleteScope) {
        shortfalls.append(shortfall)
        if shortfalls.lazy.flatMap(\.ownLogs).reduce(0, { $0 + $1.ranges.count }) > Self.maxRanges {
            shortfalls[shortfalls.count - 1].ownLogs = []
            isExtentUnknown = true
        }
    }

    /// Beyond the limit none are listed, so that they stay open.
    mutating func setOwnHoles(_ holes: [LogName: SequenceSet]) {
        guard holes.values.reduce(0, { $0 + $1.ranges.count }) <= Self.maxRanges else { return }
        var byScope: [String: [LogGaps]] = [:]
        for (log, set) in holes.sorted(by: { $0.key < $1.key }) where !set.ranges.isEmpty {
            byScope["\(log.scope)", default: []].append(
                LogGaps(life: log.author.generation.value, ranges: set.ranges))
        }
        ownHoles = byScope
    }

    /// Adds what this rebuild may have lost of `node`'s database.
    func add(to missing: inout MissingRecords, of node: NodeID) {
        if awaitsRefill, isExtentUnknown { missing.isExtentUnknown = true }
        for shortfall in shortfalls where awaitsRefill || lostWrites[shortfall.scope] != nil {
            guard let scope = Scope(shortfall.scope) else { continue }
            if awaitsRefill { missing.scopes.insert(scope) }
            for gaps in shortfall.ownLogs where !gaps.ranges.isEmpty {
                missing.ownWrites[gaps.log(of: node, in: scope), default: []] += gaps.ranges
            }
        }
    }

    mutating func updateGaps(
        in isSelected: (Scope) throws -> Bool, _ change: (inout LogGaps) -> Void
    ) rethrows {
        for (index, shortfall) in shortfalls.enumerated() {
            guard shortfall.ownLogs.contains(where: { !$0.ranges.isEmpty }),
                let scope = Scope(shortfall.scope), try isSelected(scope)
            else { continue }
            for slot in shortfall.ownLogs.indices { change(&shortfalls[index].ownLogs[slot]) }
        }
    }

    /// Updates `lostWrites`. Other servers' writes do not count, since their authors have them.
    mutating func countLoss(of node: NodeID, in snapshot: any RecordSnapshot) throws {
        for (index, shortfall) in shortfalls.enumerated() {
            guard let scope = Scope(shortfall.scope) else { continue }
            let remaining = try shortfall.ownLogs.map { gaps in
                let log = gaps.log(of: node, in: scope)
                var gaps = gaps
                gaps.ranges = try Self.gapsAfterLastResent(gaps.ranges, of: log, in: snapshot)
                return gaps
            }
            shortfalls[index].ownLogs = remaining
            let lost = min(
                shortfall.missing, remaining.flatMap(\.ranges).reduce(0) { $0 + $1.count })
            lostWrites[shortfall.scope] = lost > 0 ? lost : nil
        }
    }

    /// Returns the gaps after the last record that a peer has resent. Logs replicate in order, so
    /// that peer had received all earlier records. Any that it did not resend were overwritten.
    private static func gapsAfterLastResent(
        _ gaps: [ClosedRange<UInt64>], of log: LogName, in snapshot: any RecordSnapshot
    ) throws -> [ClosedRange<UInt64>] {
        let window: UInt64 = 256
        for gap in gaps.reversed() {
            for end in stride(from: gap.upperBound, through: gap.lowerBound, by: -Int(window)) {
                let start = max(gap.lowerBound, end - min(end, window))
                guard let lastResent = try snapshot.rows(of: log, in: start...end).last?.sequence
                else { continue }
                return gaps.filter { $0.upperBound > lastResent }
                    .map { max($0.lowerBound, lastResent + 1)...$0.upperBound }
            }
        }
        return gaps
    }
}
