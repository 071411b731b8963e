// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The visible record of a file, which names its content. See the article `FileFormat`.
package struct FileHead: Hashable, Sendable {
    package static let contentType: String = "application/vnd.holdfast.file+json"
    package static let sizeMax: Int = 64 << 20
    /// Every chunk but the last has this size.
    package static let chunkBytes: Int = 65_536

    package let size: Int
    /// The media type of the content.
    package let type: String
    /// The content's BLAKE2b-256 hash, in hexadecimal.
    package let hash: String
    /// Identifies the request that wrote the file, in 32 hexadecimal digits.
    package let upload: String

    /// - Parameter request: The same bytes for every retry, so that all write the same head.
    package init(size: Int, type: String, hash: Digest, request: [UInt8]) {
        (self.size, self.type, self.hash) = (size, type, Hex.encode(hash.array))
        upload = Hex.encode(Blake2b.hash(hash.array + request).array.prefix(16))
    }

    /// Returns nil for another media type or a malformed body.
    package init?(contentType: String, body: [UInt8]) {
        guard contentType == Self.contentType, let head = try? Self(decoding: body) else {
            return nil
        }
        self = head
    }

    private init(decoding body: [UInt8]) throws(StrictJSON.Failure) {
        var json = try StrictJSON(body)
        var members = try json.beginObject()
        var (size, type, hash, upload): (Int64, String, String, String) = (-1, "", "", "")
        while let name = try json.nextMember(&members) {
            switch name {
            case "size": size = try json.integer()
            case "type": type = try json.text()
            case "blake2b": hash = try json.text()
            case "upload": upload = try json.text()
            default: try json.skipValue()
            }
        }
        try json.end()
        guard (0...Int64(Self.sizeMax)).contains(size), Self.isValid(type: type),
            Hex.decode(hash)?.count == 32, Hex.decode(upload)?.count == 16
        else { throw json.failure("a member is missing or invalid") }
        (self.size, self.type, self.hash, self.upload) = (Int(size), type, hash, upload)
    }

    /// Whether a media type is safe to send as a header field.
    package static func isValid(type: String) -> Bool {
        (1...Record.contentTypeBytesMax).contains(type.utf8.count)
            && type.utf8.allSatisfy { (0x20...0x7e).contains($0) }
    }

    package var encoded: [UInt8] {
        let quoted: String = type.map { $0 == "\"" || $0 == "\\" ? "\\\($0)" : "\($0)" }.joined()
        let content: String = #""size":\#(size),"type":"\#(quoted)","blake2b":"\#(hash)""#
        return Array(#"{\#(content),"upload":"\#(upload)"}"#.utf8)
    }

    package var chunkCount: Int { (size + Self.chunkBytes - 1) / Self.chunkBytes }

    /// The offsets in the file that a chunk holds.
    package func range(ofChunk index: Int) -> Range<Int> {
        index * Self.chunkBytes..<min(size, (index + 1) * Self.chunkBytes)
    }
}
