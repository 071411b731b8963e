// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// The in-memory state that each transaction passes to the next.
struct ProcessState {
    /// Lives of one process that are remembered: one ends where another machine writes in it.
    private static let livesMax = 64

    private(set) var life: Life
    /// How many places of it are written.
    private(set) var written: UInt64
    private(set) var earlier: [Life] = []
    var pulse = Pulse()
    var vmClock: VMClock?
    /// Whether the hypervisor has reported a restore since the last transaction began.
    private var isRestored: Bool = false
    var copyID: UInt64 = 0
    var originID: UInt64?
    var wasRolledBack: Bool = false
    var epoch: [UInt8]
    var stamp = HybridTime(0)
    var clockCorrection: Int64 = 0
    var deferredClaims: DeferredClaims = DeferredClaims()
    var historyGaps: HistoryGaps = HistoryGaps()
    var ruleCache: RuleCache = RuleCache()
    var findings: Findings = Findings()
    var incidentRevisions: IncidentLog.Revisions = IncidentLog.Revisions()

    init(_ start: StartDecision) {
        (life, written, epoch) = (start.life, start.written, start.epoch)
    }

    /// Takes over what a committed transaction leaves for the next.
    mutating func adopt(_ conclusion: Conclusion) {
        begin(conclusion.life)
        count(conclusion.committed)
        epoch = conclusion.epoch ?? epoch
        stamp = conclusion.stamp
        wasRolledBack = false
        deferredClaims = conclusion.deferredClaims
        historyGaps = conclusion.historyGaps
        ruleCache = conclusion.cache
        findings.add(conclusion.findings)
        incidentRevisions.note(conclusion.touched)
    }

    func pass(to input: inout RuleInput) {
        input.deferredClaims = deferredClaims
        input.historyGaps = historyGaps
        input.copyID = copyID
        input.wasRolledBack = wasRolledBack
        input.cache = ruleCache
        input.findings = findings
    }

    /// Returns true once for each restore that the hypervisor reports.
    mutating func observeRestore() -> Bool {
        guard pulse.observe(machineGeneration: vmClock?.generation) else { return false }
        isRestored = true
        return true
    }

    mutating func beat(at wall: UInt64) -> Bool { pulse.beat(at: wall) || isRestored }

    mutating func beginTransaction(at wall: UInt64) -> Bool {
        if isRestored { wasRolledBack = true }
        isRestored = false
        return pulse.beginTransaction(at: wall)
    }

    mutating func begin(_ next: Life) {
        guard next != life else { return }
        if !pulse.endLife() { earlier = (earlier + [life]).suffix(Self.livesMax) }
        (life, written) = (next, 0)
    }

    /// Notes what was written just now.
    mutating func count(_ messages: [CommitsMessage]) {
        for message in messages where message.author.life == life {
            // Bounded: this process has written each of these places.
            written += message.through - message.after
        }
    }
}

extension Store {
    /// Tells the next process how far the store went.
    func leaveMark() {
        let position = lastPosition
        present.withLock {
            let mark = StartMark(epoch: $0.epoch, position: position, written: $0.written)
            machine?.write($0.pulse.hasSkipped ? .none : mark)
        }
    }

    /// Says that the process runs; to be called several times a second. See `Pulse`.
    ///
    /// - Parameter wall: milliseconds since 1970 by the host's clock.
    package func beat(at wall: UInt64) {
        rights.withholdIfRestored()
        present.withLock { if $0.beat(at: wall) { machine?.write(.none) } }
    }

    /// What chance and the clock say to the next transaction.
    func nextInput() -> RuleInput {
        rights.withholdIfRestored()
        let now = milliseconds
        let isFeedAhead = lastPosition >= FeedPosition(at: now)
        // These bits also name series and transfers. Two copies of a virtual machine must not share
        // them, so none are drawn in advance.
        let chance: [UInt8] = random(16)
        var input = present.withLock { present in
            // A machine that is put back twice may draw the same bits twice.
            let spare = Life(drawn: UInt64(littleEndianBytes: chance) ^ now)
            return RuleInput(
                life: present.life, earlier: present.earlier,
                hasSkipped: present.beginTransaction(at: wall()), isFeedAhead: isFeedAhead,
                spareLife: spare, spareEpoch: Array(chance.suffix(8)), stamp: present.stamp,
                wall: now, rights: rights.directory)
        }
        input.missing = accessScopes.missing
        input.isNewOrRestored = accessScopes.isNewOrRestored
        present.withLock { $0.pass(to: &input) }
        return input
    }

    /// Takes a description of the database that a copy would not share. Receipt numbers continue
    /// only while it stays the same. Call this before the first write.
    package func identifyCopy(as description: String) {
        present.withLock { $0.copyID = SeriesAllocator.hash(description) }
    }

    /// This node as it writes now.
    package var author: Author {
        Author(node: identity.certificate.node, life: present.withLock { $0.life })
    }

    /// Names what positions of the feed count in; cursors of another are looked up or refused.
    package var epoch: [UInt8] { present.withLock { $0.epoch } }

    /// By how many milliseconds this host's clock is behind what its peers agree on; negative where
    /// it is before it. Stamps are given by the corrected clock.
    package func correctClock(by milliseconds: Int64) {
        present.withLock { $0.clockCorrection = milliseconds }
    }

    /// Milliseconds since 1970, by the corrected clock.
    package var milliseconds: UInt64 {
        let correction = present.withLock { $0.clockCorrection }
        return UInt64(max(0, Int64(clamping: wall()) &- correction))
    }
}

extension UInt64 {
    init(littleEndianBytes bytes: [UInt8]) {
        self = bytes.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
