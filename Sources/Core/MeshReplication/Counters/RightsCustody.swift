// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Records who may use a server's *rights*: the amounts that it may subtract from bounded counters.
///
/// When their `owner` stops, it lends them to a neighbour. Only the current `holder` writes the
/// record with the next `serial`, so they never have two users. See the article `CounterFormat`.
package struct RightsCustody: Hashable, Sendable {
    /// How many records of each of the site's servers have arrived without a gap, by counter scope.
    package typealias LogLengths = [Scope: [NodeID: UInt64]]

    private static let serialMax: UInt64 = 1 << 62
    private static let entriesMax: Int = 65_536

    package let owner: NodeID
    package let serial: UInt64
    package let holder: NodeID
    /// The author of the record.
    package let giver: NodeID
    /// What the giver had stored once it had stopped using the rights.
    package var logLengths: LogLengths = [:]

    package init(of owner: NodeID, serial: UInt64, from giver: NodeID, to holder: NodeID) {
        self.owner = owner
        self.serial = serial
        self.giver = giver
        self.holder = holder
    }

    /// A handover takes two records: A offers the rights to B, and B accepts by giving them to
    /// itself. In between, nobody uses them.
    package var isAccepted: Bool { giver == holder }

    package var isWithOwner: Bool { isAccepted && holder == owner }

    package static func latest(of all: [RightsCustody]) -> [NodeID: RightsCustody] {
        Dictionary(all.map { ($0.owner, $0) }) {
            ($0.serial, $0.giver, $0.holder) < ($1.serial, $1.giver, $1.holder) ? $1 : $0
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(owner)
        writer.varint(serial)
        writer.append(holder)
        writer.count(logLengths.values.reduce(0) { $0 + $1.count })
        for (scope, sums) in logLengths.sorted(by: { $0.key < $1.key }) {
            for (node, sum) in sums.sorted(by: { $0.key < $1.key }) {
                writer.scope(scope)
                writer.append(node)
                writer.varint(sum)
            }
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8], by author: NodeID) throws(WireError) {
        var reader = WireReader(bytes)
        giver = author
        owner = try reader.bytes32()
        serial = try reader.varint()
        guard serial <= Self.serialMax else { throw .invalid("serial") }
        holder = try reader.bytes32()
        for _ in 0..<(try reader.count("progress", limit: Self.entriesMax)) {
            let scope: Scope = try reader.scope()
            let node: NodeID = try reader.bytes32()
            logLengths[scope, default: [:]][node] = try reader.varint()
        }
        try reader.finish()
    }
}

/// A change of custody, which the store makes only if `previous` is still current.
package struct CustodyChange: Hashable, Sendable {
    /// How the log lengths at this server must compare with those in the offer, `previous`.
    package enum Condition: Hashable, Sendable {
        case unconditional
        case logsReachOffer
        /// Like `logsReachOffer`, but the giver's logs must end exactly there. If it wrote more and
        /// then went offline, relays may have dropped counter records as superseded, while the
        /// newer records that replace them have not arrived.
        case logsMatchOffer
    }

    package let previous: RightsCustody
    package let next: RightsCustody
    package var condition: Condition = .unconditional

    /// - Parameter members: the site's present servers. The logs of former servers are ignored,
    ///   because a revocation may have shortened them.
    package func isAllowed(given logLengths: RightsCustody.LogLengths, members: Set<NodeID>) -> Bool
    {
        if condition == .unconditional { return true }
        return previous.logLengths.allSatisfy { scope, sums in
            sums.filter { members.contains($0.key) }.allSatisfy { node, needed in
                let stored: UInt64 = logLengths[scope]?[node] ?? 0
                let isExact: Bool = condition == .logsMatchOffer && node == previous.giver
                return isExact ? stored == needed : stored >= needed
            }
        }
    }
}
