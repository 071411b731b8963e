// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A permission to enrol one node, signed by an enrol key of the root document.
///
/// The ticket carries a key of its own. Whoever holds its secret can create a certificate offline.
/// Every peer verifies the chain root → enrol → ticket → node.
package struct Ticket: Hashable, Sendable {
    package static let groupsMax = 8
    package static let grantsMax = 32

    package static let serialByteCount = 16

    /// The ticket's own public key.
    package let key: Bytes32
    /// The creation time, followed by random bytes. If two nodes of a site have the same name, the
    /// one with the higher serial owns it.
    package let serial: [UInt8]
    package let site: String
    /// The node's name.
    package let node: String
    /// Whether the node belongs to the centre. Access to scopes depends only on `grants`.
    package let isCentral: Bool
    /// The groups the node belongs to, ascending.
    package let groups: [String]
    package let grants: [Grant]
    /// Whether the node is a member only once an operator has approved its certificate.
    package let needsApproval: Bool
    /// Present exactly if the node is a central server whose grants cover only a range of sites.
    package let shard: ShardRole?

    package var fullName: String { "\(site)/\(node)" }

    /// The caller has validated the names and counts.
    package init(
        key: Bytes32, serial: [UInt8], site: String, node: String, isCentral: Bool,
        groups: [String], grants: [Grant], needsApproval: Bool = false,
        shard: ShardRole? = nil
    ) {
        self.shard = shard
        self.needsApproval = needsApproval
        self.key = key
        self.serial = serial
        self.site = site
        self.node = node
        self.isCentral = isCentral
        self.groups = groups.sorted()
        self.grants = grants
    }

    /// The creation time for an operator's next ticket. It is later than the previous one even if
    /// the clock was ahead then, so that a new ticket can always take over a name.
    ///
    /// - Parameters:
    ///   - now: milliseconds since 1970.
    ///   - last: the time of the previous ticket, if any.
    /// - Returns: nil if no later time fits into a serial.
    package static func time(now: UInt64, after last: UInt64?) -> UInt64? {
        let timeMax: UInt64 = (1 << 48) - 1
        guard let last else { return min(now, timeMax) }
        return last < timeMax ? min(max(now, last + 1), timeMax) : nil
    }

    /// Creates a serial that sorts by time.
    ///
    /// - Parameters:
    ///   - milliseconds: since 1970; the lower 48 bits are used (as in UUIDv7, RFC 9562).
    ///   - random: ten bytes.
    package static func serial(milliseconds: UInt64, random: [UInt8]) -> [UInt8] {
        let time = (0..<6).map { UInt8(truncatingIfNeeded: milliseconds >> (40 - 8 * $0)) }
        return time + random.prefix(10) + [UInt8](repeating: 0, count: max(0, 10 - random.count))
    }

    /// The bytes that the enrol key signs.
    package var body: [UInt8] {
        var writer = WireWriter()
        writer.append(key)
        writer.append(serial)
        writer.short(site.utf8)
        writer.short(node.utf8)
        writer.u8(isCentral ? 1 : 0)
        writer.u8(UInt8(groups.count))
        for group in groups { writer.short(group.utf8) }
        writer.u8(UInt8(grants.count))
        for grant in grants { grant.encode(to: &writer) }
        writer.u8((needsApproval ? 1 : 0) | (shard == nil ? 0 : 2))
        shard?.encode(to: &writer)
        return writer.bytes
    }

    package func hasGrants(of other: Ticket) -> Bool {
        other.grants.allSatisfy { wanted in
            grants.contains { $0.verb == wanted.verb && $0.includesScopes(of: wanted) }
        }
    }

    /// Whether a certificate with this ticket and an approval stays within the size limit.
    package var fits: Bool {
        // Each length prefix takes 2 bytes, and each key or hash 32. `Certificate` has the layout.
        let keysAndSignatures = 2 + 2 * 32 + 2 + 32 + 3 * Signature.byteCount
        let approval = 2 + 2 * 32 + Signature.byteCount
        return body.count + keysAndSignatures + approval <= Certificate.byteCountMax
    }

    package init(decodingBody bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        key = try reader.bytes32()
        serial = try reader.take(Self.serialByteCount)
        site = try reader.name("site")
        node = try reader.name("node")
        let central = try reader.u8()
        guard central <= 1 else { throw .invalid("role") }
        isCentral = central == 1
        let groupCount = Int(try reader.u8())
        guard groupCount <= Self.groupsMax else {
            throw .tooLong("groups", groupCount, limit: Self.groupsMax)
        }
        var groups: [String] = []
        for _ in 0..<groupCount {
            let group = try reader.name("group")
            if let last = groups.last, last >= group { throw .unordered("groups") }
            groups.append(group)
        }
        self.groups = groups
        let grantCount = Int(try reader.u8())
        guard grantCount <= Self.grantsMax else {
            throw .tooLong("grants", grantCount, limit: Self.grantsMax)
        }
        var grants: [Grant] = []
        for _ in 0..<grantCount { grants.append(try Grant(from: &reader)) }
        self.grants = grants
        let flags = try reader.u8()
        guard flags <= 3 else { throw .invalid("extension") }
        needsApproval = flags & 1 != 0
        shard = flags & 2 == 0 ? nil : try ShardRole(from: &reader)
        let ranges = Set(grants.compactMap(\.range))
        guard shard == nil ? ranges.isEmpty : isCentral && ranges.count == 1 else {
            throw .invalid("partition")
        }
        try reader.finish()
    }
}
