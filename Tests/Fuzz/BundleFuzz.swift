// SPDX-License-Identifier: Apache-2.0

import MeshBundle
import MeshCore
import MeshCrypto
import MeshLink
import MeshTrust

/// A bundle from a stranger, and one whose parts a hostile member has signed.
struct BundleFuzz {
    let member: LinkIdentity
    let key: SigningKey

    func file(_ bytes: [UInt8]) {
        precondition(read(bytes) == nil, "a stranger's file is accepted")
        // Random bytes never pass the envelope's checksum, so they also serve as its content.
        let envelope: [UInt8] = member.root.meshID.array + bytes
        var frame = WireWriter()
        frame.long(envelope + Blake2b.hash(envelope).array)
        precondition(read(BundleEnvelope.magic + frame.bytes) == nil, "an envelope is accepted")

        let parts: [BundlePart] = [header, .chunk(index: 0, bytes), .end(BundleFrontier())]
        var file: [UInt8] = write(parts)
        precondition(read(file, pieceSize: 1 + bytes.count) == parts, "read as written")
        precondition(read(file + bytes + [0]) == nil, "an addition is not detected")
        let offset: Int = bytes.reduce(0) { ($0 * 31 + Int($1)) % file.count }
        precondition(read(Array(file[..<offset])) == nil, "a truncation is not detected")
        file[offset] ^= 1 << (bytes.count % 8)
        precondition(read(file) == nil, "a change is not detected")
    }

    func part(_ bytes: [UInt8]) {
        guard let part = try? BundlePart(decoding: bytes) else { return }
        precondition(part.encoded == bytes, "read as written")
        precondition(read(write([part])) == nil, "a lone part is accepted")
        _ = read(write([header, part, .end(BundleFrontier())]))
    }

    private var header: BundlePart {
        .header(root: member.root.bundle, certificate: member.certificate.encoded, site: nil)
    }

    private func write(_ parts: [BundlePart]) -> [UInt8] {
        do {
            var encoder = try BundleEncoder(
                for: [.server(linkKey: member.key.publicKey)], in: member.root.meshID, key: key)
            return try parts.flatMap { try encoder.encode($0) }
        } catch { preconditionFailure("\(error)") }
    }

    private func read(_ bytes: [UInt8], pieceSize: Int = 512) -> [BundlePart]? {
        var decoder = BundleDecoder(root: member.root, linkKey: member.key, secrets: member.secrets)
        var parts: [BundlePart] = []
        do {
            for start in stride(from: 0, to: bytes.count, by: pieceSize) {
                decoder.append(Array(bytes[start...].prefix(pieceSize)))
                while let part = try decoder.next()?.part { parts.append(part) }
            }
            try decoder.finish()
        } catch { return nil }
        return parts
    }
}
