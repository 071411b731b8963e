// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Tracks the open certificate requests of one link, in both directions.
///
/// Each certificate costs a signature check, so only as many are verified as the requested nodes
/// can have.
struct Introductions {
    /// Bounds `expected`, because a peer can mention any number of unknown nodes.
    static let wantedMax = 1024

    /// The number of the peer's requests that the store is looking up.
    private(set) var showing = 0
    private var wanted: Set<NodeID> = []
    /// The nodes for which the peer has sent a valid certificate.
    private var kept: Set<NodeID> = []
    private var judging = 0
    /// How many more certificates may be verified.
    private var room = 0

    mutating func want(_ node: NodeID, atMost count: Int) {
        guard wanted.count < Self.wantedMax, wanted.insert(node).inserted else { return }
        // Unused quota from earlier requests does not accumulate.
        room = min(room + count, wanted.count * count)
    }

    mutating func giveUp(_ node: NodeID) { wanted.remove(node) }

    /// Whether the peer has already sent a node's certificate, so that another request is useless.
    func hasShown(_ node: NodeID) -> Bool { kept.contains(node) }

    /// - Returns: false if the certificate exceeds the quota and must be dropped.
    mutating func came() -> Bool {
        guard room > 0 else { return false }
        room -= 1
        judging += 1
        return true
    }

    /// - Parameter node: the certificate's node; nil if the certificate was invalid.
    mutating func judged(_ node: NodeID?) {
        precondition(judging > 0, "no verification was in progress")
        judging -= 1
        guard let node else { return }
        wanted.remove(node)
        kept.insert(node)
    }

    /// - Returns: false if the peer has too many open requests.
    mutating func asked(limit: Int) -> Bool {
        guard showing < limit else { return false }
        showing += 1
        return true
    }

    mutating func shown() {
        precondition(showing > 0, "no lookup was in progress")
        showing -= 1
    }
}
