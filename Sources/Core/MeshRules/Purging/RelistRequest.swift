// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A site server's request that the centre put obsolete records back on its purge lists.
///
/// Purge lists name the records that all replicas remove. When a central server is revoked, the
/// lists that it wrote can disappear, and a stale replica could bring the records back. The content
/// type and the decoding errors call a relist request a "purge claim".
package struct RelistRequest: Sendable {
    package struct CentreKnowledge {
        /// The records that the central server has seen in a purge list.
        package var onceListed = DotSet()
        /// Every sequence number up to the end of each log, whether or not a record is stored.
        package var written = DotSet()
        /// The records for which the central server has rows, live or not.
        package var stored = DotSet()
        /// The nodes whose records the requester may vouch for: the requester and former members.
        package var eligibleAuthors: Set<NodeID> = []
        package var requestAge: Duration = .zero
        /// Whether a central server was revoked within `PurgeLedger.relistPeriod`.
        package var wasCentreRevoked: Bool = false

        package init() {}
    }

    package static let keyPrefix: [UInt8] = Array("purged/".utf8)
    private static let formatVersion: UInt8 = 1
    private static let contentType: String = "application/vnd.mesh.purge-claim"
    /// The number of sequence ranges that fit in a request, even if each is in a different log.
    private static let rangesMax: Int = 1000
    /// How long the centre waits for missing logs, and for requests from their authors.
    private static let timeout: Duration = .seconds(86_400)

    package let scope: Scope
    package let dots: DotSet

    /// Requests as many of the dots as fit in a record.
    package init(firstOf dots: DotSet, in scope: Scope) {
        (self.scope, self.dots) = (scope, dots.prefix(rangeCount: Self.rangesMax))
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == Self.formatVersion else { throw .invalid("purge claim version") }
        scope = try reader.scope()
        guard !scope.isBuiltIn else { throw .invalid("scope") }
        dots = try DotSet(from: &reader)
        guard dots.prefix(rangeCount: Self.rangesMax) == dots else {
            throw .invalid("ranges")
        }
        try reader.finish()
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(Self.formatVersion)
        writer.scope(scope)
        dots.encode(to: &writer)
        return writer.bytes
    }

    package static func key(of scope: Scope, by node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey(validating: keyPrefix + "\(scope)/\(node)".utf8)
    }

    package func write(by node: NodeID) throws(KeyError) -> Write {
        Write(.put, try Self.key(of: scope, by: node), contentType: Self.contentType, body: encoded)
    }

    /// Checks the request against what the centre knows, since the requester may be compromised.
    ///
    /// - Returns: The records to list again. `isFinal` is false if waiting may confirm more.
    package func validate(_ centre: CentreKnowledge) -> (confirmed: DotSet, isFinal: Bool) {
        let listedBefore: DotSet = dots.intersection(centre.onceListed)
        // The replacement of a revoked central server may never have seen the old lists. If peers
        // sent a log without some record, the record was probably purged. But a relay could also
        // have lost the record. So if the record's author is still a member, only a request from
        // the author is trusted.
        let notStored: DotSet = dots.subtracting(listedBefore).subtracting(centre.stored)
        let writtenButNotStored: DotSet = notStored.intersection(centre.written)
        let presumedPurged = DotSet(
            writtenButNotStored.logs.filter {
                centre.wasCentreRevoked && centre.eligibleAuthors.contains($0.key.node)
            })
        return (
            listedBefore.union(presumedPurged),
            presumedPurged == notStored || centre.requestAge >= Self.timeout
        )
    }
}
