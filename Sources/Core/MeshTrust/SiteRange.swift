// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A range of the slots to which site names hash. The centre can be split into shards, each of
/// which serves one range. See the article `TrustDocuments`.
package struct SiteRange: Hashable, Sendable, CustomStringConvertible {
    package static let all = SiteRange(0 ... .max)

    package let slots: ClosedRange<UInt16>

    package init(_ slots: ClosedRange<UInt16>) { self.slots = slots }

    /// Parses exactly what `description` prints.
    package init?(_ text: some StringProtocol) {
        let ends = text.split(separator: "-").compactMap { UInt16($0, radix: 16) }
        guard ends.count == 2, ends[0] <= ends[1] else { return nil }
        self.init(ends[0]...ends[1])
        guard description == text else { return nil }
    }

    /// The first two bytes of BLAKE2b-256 of the name, big-endian.
    package static func slot(of site: String) -> UInt16 {
        let hash = Blake2b.hash(Array(site.utf8)).array
        return UInt16(hash[0]) << 8 | UInt16(hash[1])
    }

    package func contains(site: String) -> Bool {
        self == .all || slots.contains(Self.slot(of: site))
    }

    /// Whether this range's shard supplies a scope to a change feed that spans all shards. They all
    /// store the scopes that belong to no site, so only the first range supplies those.
    package func feeds(_ scope: Scope) -> Bool {
        if case .site(let site) = scope.audience { contains(site: site) } else { slots.contains(0) }
    }

    package func includes(_ other: SiteRange) -> Bool {
        slots.contains(other.slots.lowerBound) && slots.contains(other.slots.upperBound)
    }

    /// Divides the range into parts whose sizes differ by at most one; nil if it is too small.
    package func divided(into count: Int) -> [SiteRange]? {
        guard (1...slots.count).contains(count) else { return nil }
        let starts = (0...count).map { Int(slots.lowerBound) + slots.count * $0 / count }
        return zip(starts, starts.dropFirst()).map { SiteRange(UInt16($0)...UInt16($1 - 1)) }
    }

    /// Whether `ranges` together contain every slot of this range.
    package func isCovered(by ranges: [SiteRange]) -> Bool {
        var next = Int(slots.lowerBound)
        for range in ranges.map(\.slots).sorted(by: { $0.lowerBound < $1.lowerBound })
        where Int(range.lowerBound) <= next {
            next = max(next, Int(range.upperBound) + 1)
        }
        return next > Int(slots.upperBound)
    }

    /// Both ends in hexadecimal, such as `0000-7fff`.
    package var description: String {
        [slots.lowerBound, slots.upperBound].map {
            Hex.encode([UInt8($0 >> 8), UInt8($0 & 0xff)])
        }.joined(separator: "-")
    }

    func encode(to writer: inout WireWriter) {
        writer.u16(slots.lowerBound)
        writer.u16(slots.upperBound)
    }

    init(from reader: inout WireReader) throws(WireError) {
        let (low, high) = (try reader.u16(), try reader.u16())
        guard low <= high else { throw .invalid("range") }
        self.init(low...high)
    }
}

/// The additional fields in the enrolment ticket of a server that belongs to a shard.
package struct ShardRole: Hashable, Sendable {
    package static let addressesMax = 4

    /// The centre's site name before it was sharded. All shards share its records and tokens.
    package let centre: String
    /// Where sites and other shards reach the server.
    package let addresses: [Address]

    /// Creates a role; the caller has checked the name and the count.
    package init(centre: String, addresses: [Address]) {
        (self.centre, self.addresses) = (centre, addresses)
    }

    func encode(to writer: inout WireWriter) {
        writer.short(centre.utf8)
        writer.count(addresses.count)
        for address in addresses { writer.short(address.description.utf8) }
    }

    init(from reader: inout WireReader) throws(WireError) {
        centre = try reader.name("centre")
        var addresses: [Address] = []
        for _ in 0..<(try reader.count("addresses", limit: Self.addressesMax)) {
            let text = String(decoding: try reader.short(), as: UTF8.self)
            guard let address = Address(text), address.description == text else {
                throw .invalid("address")
            }
            addresses.append(address)
        }
        self.addresses = addresses
    }
}

extension Ticket {
    /// The sites whose centre this server is; nil for a server that is not central.
    package var servedRange: SiteRange? {
        isCentral ? grants.lazy.compactMap(\.range).first ?? .all : nil
    }

    package func serves(site: String) -> Bool { servedRange?.contains(site: site) ?? false }

    /// Whether this server escrows another's storage key: as its neighbour or as its centre.
    package func escrowsKey(of other: Ticket) -> Bool {
        site == other.site || serves(site: other.site) || (isCentral && other.isCentral)
    }

    /// Whether a client may fail over between the two servers. That requires them to be in one
    /// site, or to be central servers of the same centre, whether or not it is sharded.
    package func sharesClients(with other: Ticket) -> Bool {
        site == other.site || (isCentral && other.isCentral && defaultSite == other.defaultSite)
    }

    /// The site of this server's applications: their tokens, and requests that name no site.
    package var defaultSite: String { shard?.centre ?? site }
}
