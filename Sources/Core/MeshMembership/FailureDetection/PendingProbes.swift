// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// This node's unacknowledged probes, at most one for each member.
struct PendingProbes: Sendable {
    enum Purpose {
        /// The probe of a protocol period.
        case routine
        /// The member is accused, suspect or unverified, or its link broke.
        case urgent
        /// The member is away. Such a probe uses no relays.
        case recovery
    }

    struct Probe: Sendable {
        let target: NodeID
        let purpose: Purpose
        let started: Instant
        fileprivate let indirectAt: Instant
        fileprivate let deadline: Instant
        fileprivate(set) var isInDirectPhase: Bool = true
        fileprivate var relays: Set<NodeID> = []
        fileprivate var silentRelays: Set<NodeID> = []

        /// Relays that do not even send a nack point to a fault of this node (Lifeguard, §IV-A).
        var missedNacks: Int { silentRelays.count }
    }

    enum Progress { case waiting, needsRelays(Probe), failed(Probe) }

    private var pending: [UInt32: Probe] = [:]

    var sequences: [UInt32] { pending.keys.sorted() }

    /// Whether a probe of `target` may start. An urgent probe cancels one of another purpose,
    /// because an ack that is already in flight would prove nothing.
    mutating func reserve(for target: NodeID, _ purpose: Purpose) -> Bool {
        guard let (sequence, running) = pending.first(where: { $0.value.target == target }) else {
            return true
        }
        guard purpose == .urgent, running.purpose != .urgent else { return false }
        pending[sequence] = nil
        return true
    }

    /// - Parameters:
    ///   - timeout: the length of the direct phase. The probe fails after twice that.
    ///   - isDirect: false to skip the direct phase.
    mutating func start(
        _ sequence: UInt32, _ target: NodeID, purpose: Purpose, timeout: Duration, isDirect: Bool,
        now: Instant
    ) {
        precondition(!pending.values.contains { $0.target == target }, "one probe per member")
        pending[sequence] = Probe(
            target: target, purpose: purpose, started: now,
            indirectAt: isDirect ? now.advanced(by: timeout) : now,
            deadline: now.advanced(by: timeout * 2))
    }

    mutating func advance(_ sequence: UInt32, _ now: Instant) -> Progress {
        guard let probe = pending[sequence] else { return .waiting }
        if probe.deadline <= now {
            pending[sequence] = nil
            return .failed(probe)
        }
        guard probe.isInDirectPhase, probe.indirectAt <= now, probe.purpose != .recovery else {
            return .waiting
        }
        pending[sequence]?.isInDirectPhase = false
        return .needsRelays(probe)
    }

    mutating func setRelays(_ relays: [NodeID], of sequence: UInt32) {
        pending[sequence]?.relays = Set(relays)
        pending[sequence]?.silentRelays = Set(relays)
    }

    /// The target of a probe, if `sender` is that target or one of its relays.
    func target(of sequence: UInt32, acknowledgedBy sender: NodeID) -> NodeID? {
        guard let probe = pending[sequence] else { return nil }
        return sender == probe.target || probe.relays.contains(sender) ? probe.target : nil
    }

    mutating func finish(_ sequence: UInt32) -> Probe? { pending.removeValue(forKey: sequence) }

    mutating func recordNack(_ sequence: UInt32, from relay: NodeID) {
        pending[sequence]?.silentRelays.remove(relay)
    }

    mutating func cancel(_ target: NodeID) {
        pending = pending.filter { $0.value.target != target }
    }

    mutating func cancelAll() { pending = [:] }
}
