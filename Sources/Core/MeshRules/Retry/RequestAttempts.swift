// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// What a server stores about a request to recognise and order its attempts. An *attempt* is one
/// server's application of the request, of which there can be several if the client fails over.
package struct RequestAttempts: Hashable, Sendable {
    package static let startDotsMax = 16

    package let fingerprint: RequestFingerprint
    package let firstStamp: HybridTime
    /// Log positions at or just after the start of each attempt, the earliest attempt first. A
    /// write whose author had seen any of them is later than the request. The list is empty for
    /// append-only namespaces and counters, where order does not matter.
    package let startDots: [Dot]

    package init(fingerprint: RequestFingerprint, firstStamp: HybridTime, startDots: [Dot]) {
        self.fingerprint = fingerprint
        self.firstStamp = firstStamp
        self.startDots = startDots
    }

    var firstAuthor: Author? { startDots.first?.author }

    func merging(_ other: RequestAttempts) -> RequestAttempts {
        let (earlier, later) = other.firstStamp < firstStamp ? (other, self) : (self, other)
        let all = earlier.startDots + later.startDots.filter { !earlier.startDots.contains($0) }
        return RequestAttempts(
            fingerprint: fingerprint, firstStamp: earlier.firstStamp,
            startDots: Array(all.prefix(Self.startDotsMax)))
    }
}
