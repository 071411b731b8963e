// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Drops the oldest superseded records of the shares that exceed their quota.
///
/// Superseded records are retained so that a revocation can restore them. A share (`UndoShare`)
/// holds those with the same author and the same superseding node.
struct HistoryTrim {
    private enum Phase {
        /// Waits for the oldest records of the shares. The payload is each share's excess.
        case selecting([UndoShare: UndoUsage])
        /// Waits for the commits of the selected records.
        case dropping([KeptPlace])
    }

    private var phase: Phase
    /// What the first phase reads.
    let needs: Needs
    /// The logs that lost records.
    private(set) var trimmedLogs: Set<LogName> = []

    /// Whether enough has accumulated to make a trim worthwhile.
    static func isDue(in work: Workspace) -> Bool {
        work.undoUsage.contains { undo, usage in
            usage.rows > undo.room.rows + Trim.slack
                || usage.bytes > undo.room.bytes + undo.room.bytes / 64
        }
    }

    /// Returns nil if every share is within its quota.
    init?(_ shares: [UndoShare: UndoUsage]) {
        var excess: [UndoShare: UndoUsage] = [:]
        var needs = Needs()
        for undo in UndoClass.allCases {
            let over = Trim.excess(of: shares.filter { $0.key.undo == undo }, room: undo.room)
            excess.merge(over) { one, _ in one }
            for (share, rows) in Trim.rows(of: over) {
                guard let usage = shares[share], let surplus = over[share] else { continue }
                needs.oldest[share] = min(rows, Trim.rowEstimate(for: surplus, of: usage))
            }
        }
        if needs.oldest.isEmpty { return nil }
        phase = .selecting(excess)
        self.needs = needs
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(in work: inout Workspace) -> Needs? {
        switch phase {
        case .selecting(let excess): return select(excess, in: work)
        case .dropping(let places):
            remove(places, in: &work)
            work.counts.undoDropped += places.count
            return nil
        }
    }

    private mutating func select(_ excess: [UndoShare: UndoUsage], in work: Workspace) -> Needs {
        var excess = excess
        var needs = Needs()
        var places: [KeptPlace] = []
        for place in work.oldest {
            guard let over = excess[place.share], over.rows > 0 || over.bytes > 0 else { continue }
            excess[place.share] = UndoUsage(
                rows: over.rows - 1, bytes: over.bytes - place.byteCount)
            places.append(place)
            needs.proofs[place.log, default: []].append(place.sequence...place.sequence)
        }
        phase = .dropping(places)
        return needs
    }

    private mutating func remove(_ places: [KeptPlace], in work: inout Workspace) {
        var gone: [LogName: [UInt64: Digest]] = [:]
        for place in places {
            work.removeSuperseded(place.log, place.sequence)
            gone[place.log, default: [:]][place.sequence] = place.id
        }
        for (log, ids) in gone.sorted(by: { $0.key < $1.key }) {
            for commit in work.commits(of: log, overlapping: 1...Dot.sequenceMax) {
                work.shrink(commit, without: ids)
            }
        }
        trimmedLogs = Set(gone.keys)
    }
}
