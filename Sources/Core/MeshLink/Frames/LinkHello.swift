// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// The handshake payload in which each end identifies itself. `LinkProtocol` specifies the layout.
struct LinkHello {
    /// The encoded certificate, not yet validated.
    let certificate: [UInt8]
    /// The program's version.
    let version: String
    /// The sender's newest version of the root document, the mesh's trust anchor.
    let rootVersion: UInt32
    /// Whether the sender also has that version's allowlist of signatures by retired keys.
    let isRootComplete: Bool
    /// Distinguishes different root documents with the same version. It is nil for version 1, which
    /// the mesh ID in the handshake's prologue identifies.
    let rootTag: [UInt8]?

    private static let tagByteCount = 8

    init(_ identity: LinkIdentity) {
        let root = identity.root
        certificate = identity.certificate.encoded
        version = identity.version
        rootVersion = root.version
        isRootComplete = root.hasAllowlist
        rootTag = root.version == 1 ? nil : root.shortHash
    }

    /// The sender's `SITE/NAME` if its certificate proves that, or else "the peer".
    func name(under root: RootDocument, provenKey: Bytes32?) -> String {
        guard let verified = try? Certificate(decoding: certificate, root: root),
            verified.linkKey == provenKey
        else { return "the peer" }
        return "\(verified.ticket.site)/\(verified.ticket.node)"
    }

    /// Whether the sender is on another branch. That cannot be known yet if its version is higher.
    func diverges(from root: RootDocument) -> Bool {
        rootTag.map { root.diverges(fromVersion: rootVersion, shortHash: $0) } ?? false
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.medium(certificate)
        writer.short(version.utf8.prefix(31))
        writer.u8(rootTag == nil ? 0 : 1)
        if let rootTag {
            writer.u8(LinkSpecification.rootTag)
            writer.u32(rootVersion)
            writer.u8(isRootComplete ? 1 : 0)
            writer.append(rootTag)
        }
        return writer.bytes
    }

    init(decoding payload: [UInt8]) throws(LinkError) {
        do throws(WireError) {
            var reader = WireReader(payload)
            certificate = try reader.medium("certificate", limit: Certificate.byteCountMax)
            let text = try reader.short()
            guard text.allSatisfy({ (0x21...0x7e).contains($0) }) else { throw .invalid("version") }
            version = String(decoding: text, as: UTF8.self)
            switch try reader.u8() {
            case 0: (rootVersion, isRootComplete, rootTag) = (1, true, nil)
            case 1:
                guard try reader.u8() == LinkSpecification.rootTag else {
                    throw .invalid("extension")
                }
                rootVersion = try reader.u32()
                let flag = try reader.u8()
                guard rootVersion > 1, flag <= 1 else { throw .invalid("root version") }
                isRootComplete = flag == 1
                rootTag = try reader.take(Self.tagByteCount)
            default: throw .invalid("extensions")
            }
            try reader.finish()
        } catch {
            throw .badMessage(error)
        }
    }
}
