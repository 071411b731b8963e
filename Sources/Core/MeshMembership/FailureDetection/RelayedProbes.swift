// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The pings that this node has sent on behalf of other members (SWIM's ping-req).
struct RelayedProbes: Sendable {
    struct Request: Sendable {
        let requester: NodeID
        /// The requester's sequence number, which the reply must carry.
        let sequence: UInt32
        let target: NodeID
        fileprivate let nackAt: Instant
        fileprivate let deadline: Instant
        fileprivate var isNacked: Bool = false
    }

    /// Keyed by the sequence number of this node's ping.
    private var pending: [UInt32: Request] = [:]
    private let capacity: Int

    init(capacity: Int) { self.capacity = capacity }

    var isFull: Bool { pending.count >= capacity }

    mutating func start(
        _ sequence: UInt32, _ target: NodeID, for requester: NodeID, under theirs: UInt32,
        tuning: MembershipTuning, now: Instant
    ) {
        pending[sequence] = Request(
            requester: requester, sequence: theirs, target: target,
            nackAt: now.advanced(by: tuning.urgentTimeout),
            deadline: now.advanced(by: tuning.period * 2))
    }

    /// - Returns: the request that this ack completes, if any.
    mutating func acknowledge(_ sequence: UInt32, by sender: NodeID) -> Request? {
        guard pending[sequence]?.target == sender else { return nil }
        return pending.removeValue(forKey: sequence)
    }

    /// Drops expired requests.
    ///
    /// - Returns: the requests to answer with a nack. A later ack is still relayed.
    mutating func tick(_ now: Instant) -> [Request] {
        var overdue: [Request] = []
        for (sequence, request) in pending.sorted(by: { $0.key < $1.key }) {
            if !request.isNacked, request.nackAt <= now {
                pending[sequence]?.isNacked = true
                overdue.append(request)
            }
            if request.deadline <= now { pending[sequence] = nil }
        }
        return overdue
    }

    mutating func cancelAll() { pending = [:] }
}
