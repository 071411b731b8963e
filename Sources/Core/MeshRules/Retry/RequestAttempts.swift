// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// What a server stores about a request to recognise and order its attempts. An *attempt* is one
/// server's application of the request, of which there can be several if the client fails over.
package struct RequestTrace: Hashable, Sendable {
    package static let anchorsMax = 16

    package let fingerprint: RequestFingerprint
    /// The timestamp of the earliest known attempt.
    package let origin: HybridTime
    /// Log positions at or just after the start of each attempt, the earliest attempt first. A
    /// write whose author had seen any of them is later than the request. The list is empty for
    /// append-only namespaces and counters, where order does not matter.
    package let anchors: [Dot]

    package init(fingerprint: RequestFingerprint, origin: HybridTime, anchors: [Dot]) {
        self.fingerprint = fingerprint
        self.origin = origin
        self.anchors = anchors
    }

    var author: Author? { anchors.first?.author }

    /// Combines what two sources know about the same request.
    func merging(_ other: RequestTrace) -> RequestTrace {
        let (earlier, later) = other.origin < origin ? (other, self) : (self, other)
        let all = earlier.anchors + later.anchors.filter { !earlier.anchors.contains($0) }
        return RequestTrace(
            fingerprint: fingerprint, origin: earlier.origin,
            anchors: Array(all.prefix(Self.anchorsMax)))
    }
}
