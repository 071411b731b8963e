// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The first eight bytes of a node ID, which save space in datagrams.
package typealias ShortID = UInt64

extension FixedBytes {
    package var short: ShortID { array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
}

/// A membership update that is spread by gossip.
package enum Rumour: Hashable, Sendable {
    /// A member's signed status, with its address if the sender knows it.
    case presence(Presence, address: Address?)
    /// The accuser's probe of the subject failed. The version is that of the subject's presence.
    case suspect(ShortID, Presence.Version, by: ShortID)
    /// The accuser has declared the subject unreachable (SWIM's dead).
    case away(ShortID, Presence.Version, by: ShortID)
    /// A member's signed statement of whether it can reach a member of another site.
    case vouch(Vouch)

    private enum Tag: UInt8 {
        case presence = 1
        case suspect = 2
        case away = 3
        case vouch = 4
        /// A vouch whose subject has missed its last ping. Older servers skip this separate tag.
        case silence = 5
    }

    package var subject: ShortID {
        switch self {
        case .presence(let presence, _): presence.node.short
        case .suspect(let node, _, _), .away(let node, _, _): node
        case .vouch(let vouch): vouch.subject.short
        }
    }

    package func encode(to writer: inout WireWriter) {
        var fields = WireWriter()
        let tag: Tag
        switch self {
        case .presence(let presence, let address):
            tag = .presence
            fields.append(presence.encoded)
            let text = address.map { Array($0.description.utf8) } ?? []
            fields.short(text.count <= MembershipSpecification.addressBytesMax ? text : [])
        case .suspect(let node, let version, let accuser),
            .away(let node, let version, let accuser):
            tag = if case .suspect = self { .suspect } else { .away }
            fields.u64(node)
            fields.u64(version.incarnation)
            fields.u64(version.counter)
            fields.u64(accuser)
        case .vouch(let vouch):
            tag = vouch.status == .silent ? .silence : .vouch
            fields.append(vouch.encoded)
        }
        writer.u8(tag.rawValue)
        writer.short(fields.bytes)
    }

    package var byteCount: Int {
        var writer = WireWriter()
        encode(to: &writer)
        return writer.bytes.count
    }

    package static func encode(_ rumours: [Rumour], to writer: inout WireWriter) {
        let included = rumours.prefix(MembershipSpecification.rumoursMax)
        writer.u8(UInt8(included.count))
        for rumour in included { rumour.encode(to: &writer) }
    }

    /// Reads a count and that many rumours. Unknown kinds are skipped.
    package static func decode(from reader: inout WireReader) throws(WireError) -> [Rumour] {
        let count = Int(try reader.u8())
        guard count <= MembershipSpecification.rumoursMax else {
            throw .tooLong("rumours", count, limit: MembershipSpecification.rumoursMax)
        }
        var rumours: [Rumour] = []
        for _ in 0..<count {
            let tag = try reader.u8()
            var fields = WireReader(try reader.short())
            guard let tag = Tag(rawValue: tag) else { continue }
            switch tag {
            case .presence:
                let presence = try Presence(from: &fields)
                let text = try fields.short()
                guard text.count <= MembershipSpecification.addressBytesMax else {
                    throw .tooLong(
                        "address", text.count, limit: MembershipSpecification.addressBytesMax)
                }
                let address = Address(String(decoding: text, as: UTF8.self))
                guard address != nil || text.isEmpty else { throw .invalid("address") }
                rumours.append(.presence(presence, address: address))
            case .suspect, .away:
                let node = try fields.u64()
                let version = Presence.Version(
                    incarnation: try fields.u64(), counter: try fields.u64())
                let accuser = try fields.u64()
                rumours.append(
                    tag == .suspect
                        ? .suspect(node, version, by: accuser)
                        : .away(node, version, by: accuser))
            case .vouch, .silence:
                let vouch = try Vouch(from: &fields)
                guard (vouch.status == .silent) == (tag == .silence) else {
                    throw .invalid("vouch")
                }
                rumours.append(.vouch(vouch))
            }
            try fields.finish()
        }
        return rumours
    }
}
