// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Tracks the open certificate requests of one link, in both directions.
///
/// Each certificate costs a signature check, so only as many are verified as the requested nodes
/// can have.
struct CertificateRequests {
    /// Bounds `expected`, because a peer can mention any number of unknown nodes.
    static let expectedMax = 1024

    /// The number of the peer's requests that the store is looking up.
    private(set) var openLookups = 0
    private var expected: Set<NodeID> = []
    /// The nodes for which the peer has sent a valid certificate.
    private var received: Set<NodeID> = []
    private var verifying = 0
    /// How many more certificates may be verified.
    private var quota = 0

    var isWaiting: Bool { !expected.isEmpty }

    mutating func expect(_ node: NodeID, atMost count: Int) {
        guard expected.count < Self.expectedMax, expected.insert(node).inserted else { return }
        // Unused quota from earlier requests does not accumulate.
        quota = min(quota + count, expected.count * count)
    }

    mutating func cancel(_ node: NodeID) { expected.remove(node) }

    /// Whether the peer has already sent a node's certificate, so that another request is useless.
    func hasReceived(_ node: NodeID) -> Bool { received.contains(node) }

    /// - Returns: false if the certificate exceeds the quota and must be dropped.
    mutating func beginVerification() -> Bool {
        guard quota > 0 else { return false }
        quota -= 1
        verifying += 1
        return true
    }

    /// - Parameter node: the certificate's node; nil if the certificate was invalid.
    mutating func endVerification(_ node: NodeID?) {
        precondition(verifying > 0, "no verification was in progress")
        verifying -= 1
        guard let node else { return }
        expected.remove(node)
        received.insert(node)
    }

    /// - Returns: false if the peer has too many open requests.
    mutating func beginLookup(limit: Int) -> Bool {
        guard openLookups < limit else { return false }
        openLookups += 1
        return true
    }

    mutating func endLookup() {
        precondition(openLookups > 0, "no lookup was in progress")
        openLookups -= 1
    }
}
