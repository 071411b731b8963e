// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One signed unit of a bundle. The article `BundleFormat` has the layout and the order.
package enum BundlePart: Equatable, Sendable {
    /// The site is the addressee; nil stands for the centre.
    case header(root: [UInt8], certificate: [UInt8], site: String?)
    case certificate([UInt8])
    case commits(CommitsMessage)
    /// These records are live at the writer.
    case listing(ScopeListing)
    /// The listings have named every live record of these audiences, whose copies are filled.
    case listed([Audience])
    case release(signed: [UInt8], manifest: [UInt8])
    /// The chunk belongs to the preceding release.
    case chunk(index: UInt32, [UInt8])
    case end(BundleFrontier)

    package var encoded: [UInt8] {
        var writer = WireWriter()
        switch self {
        case .header(let root, let certificate, let site):
            writer.u8(1)
            writer.long(root)
            writer.long(certificate)
            if let site { writer.short(site.utf8) }
        case .certificate(let bytes): return [2] + bytes
        case .commits(let message): return [3] + message.encoded
        case .listing(let listing): return [4] + listing.encoded
        case .listed(let audiences):
            writer.u8(5)
            writer.count(audiences.count)
            for audience in audiences { writer.audience(audience) }
        case .release(let signed, let manifest):
            writer.u8(6)
            writer.long(signed)
            writer.append(manifest)
        case .chunk(let index, let bytes):
            writer.u8(7)
            writer.u32(index)
            writer.append(bytes)
        case .end(let frontier): return [8] + frontier.encoded
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        switch try reader.u8() {
        case 1:
            self = .header(
                root: try reader.long("root", limit: bytes.count),
                certificate: try reader.long("certificate", limit: bytes.count),
                site: reader.left > 0 ? try reader.name("site") : nil)
        case 2: self = .certificate(try reader.take(reader.left))
        case 3: self = .commits(try CommitsMessage(decoding: reader.take(reader.left)))
        case 4: self = .listing(try ScopeListing(from: &reader))
        case 5:
            var audiences: [Audience] = []
            for _ in 0..<(try reader.count("audiences", limit: 4096)) {
                audiences.append(try reader.audience())
            }
            self = .listed(audiences)
        case 6:
            self = .release(
                signed: try reader.long("release", limit: bytes.count),
                manifest: try reader.take(reader.left))
        case 7: self = .chunk(index: try reader.u32(), try reader.take(reader.left))
        case 8: self = .end(try BundleFrontier(decoding: reader.take(reader.left)))
        default: throw .invalid("kind of part")
        }
        try reader.finish()
    }

    var isLast: Bool { if case .end = self { true } else { false } }
}
