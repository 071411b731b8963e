// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A site server's request that the centre put obsolete records back on its purge lists.
///
/// Purge lists name the records that all replicas remove. They are lost if the central server that
/// wrote them is revoked, and a stale replica could then bring those records back.
package struct PurgeClaim: Sendable {
    /// What the central server that validates a claim knows.
    package struct Evidence {
        /// The records that the central server has seen in a purge list.
        package var onceListed = DotSet()
        /// The records that it knows were written, because its logs reach that far.
        package var known = DotSet()
        /// The records for which it has rows, live or not.
        package var stored = DotSet()
        /// The authors for whom the claimant may speak: itself, and those that left or are revoked.
        package var represented: Set<NodeID> = []
        /// How long the claim has waited here.
        package var age: Duration = .zero
        /// Whether a central server was revoked within `PurgeLedger.claimPeriod`.
        package var hasLostCentre: Bool = false

        package init() {}
    }

    package static let keyPrefix: [UInt8] = Array("purged/".utf8)
    private static let contentType: String = "application/vnd.mesh.purge-claim"
    /// This many fit in a record even if each belongs to another log.
    private static let rangesMax: Int = 1000
    /// How long the centre waits for missing logs and for the claims of their authors.
    private static let timeout: Duration = .seconds(86_400)

    package let scope: Scope
    package let entries: DotSet

    /// Claims as many of the entries as fit in a record.
    package init(firstOf entries: DotSet, in scope: Scope) {
        (self.scope, self.entries) = (scope, entries.prefix(rangeCount: Self.rangesMax))
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("purge claim version") }
        scope = try reader.scope()
        guard !scope.isBuiltIn else { throw .invalid("scope") }
        entries = try DotSet(from: &reader)
        guard entries.prefix(rangeCount: Self.rangesMax) == entries else {
            throw .invalid("ranges")
        }
        try reader.finish()
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.scope(scope)
        entries.encode(to: &writer)
        return writer.bytes
    }

    package static func key(of scope: Scope, by node: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey(validating: keyPrefix + "\(scope)/\(node)".utf8)
    }

    package func write(by node: NodeID) throws(KeyError) -> Write {
        Write(.put, try Self.key(of: scope, by: node), contentType: Self.contentType, body: encoded)
    }

    /// Checks the claim against the centre's own knowledge, since the claimant may be compromised.
    ///
    /// - Returns: The records to list, and whether the rest is refused for good.
    package func validate(_ evidence: Evidence) -> (confirmed: DotSet, isFinal: Bool) {
        // A record that was never seen in a list is confirmed only if it is missing here, a central
        // server was revoked, and its author is the claimant or is gone.
        let seen: DotSet = entries.intersection(evidence.onceListed)
        let absent: DotSet = entries.subtracting(seen).subtracting(evidence.stored)
        let gaps: DotSet = absent.intersection(evidence.known)
        let certain = DotSet(
            gaps.logs.filter {
                evidence.hasLostCentre && evidence.represented.contains($0.key.node)
            })
        return (seen.union(certain), certain == absent || evidence.age >= Self.timeout)
    }
}
