// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Builds the record keys of one attempt to upload a file. See the article `FileFormat`.
///
/// A copy consists of chunk records and a *marker* record that tracks the upload. A `FileHead`
/// publishes the file. Attempts share no record, so deleting one copy never damages another.
package struct FileCopy: Hashable, Sendable {
    /// The body of a marker.
    package enum State: UInt8, Sendable {
        /// The upload is not known to be finished, so its `FileHead` may still follow.
        case open = 0
        /// The upload is finished, and its `FileHead` has been written.
        case closed = 1
    }

    package static let contentType: String = "application/vnd.holdfast.file-part"
    package static let markerPrefix: [UInt8] = FilePart.prefix + Array("m:".utf8)

    package let fileKey: RecordKey
    /// See `FileHead.upload`.
    package let upload: String
    private let attempt: String

    /// Returns nil unless `attempt` has 8 bytes and the key is short enough for a file.
    package init?(of fileKey: RecordKey, upload: String, attempt: [UInt8]) {
        guard fileKey.utf8.count <= FilePart.fileKeyBytesMax, Hex.decode(upload)?.count == 16,
            attempt.count == 8
        else { return nil }
        (self.fileKey, self.upload, self.attempt) = (fileKey, upload, Hex.encode(attempt))
    }

    package init?(marker key: RecordKey) {
        let fields: [String] = key.utf8.prefix(FilePart.headerBytes)
            .split(separator: UInt8(ascii: ":")).map { String(decoding: $0, as: UTF8.self) }
        guard fields.count == 5, let fileKey = FilePart.fileKey(of: key),
            let copy = Self(of: fileKey, upload: fields[2], attempt: Hex.decode(fields[3]) ?? []),
            copy.marker == key
        else { return nil }
        self = copy
    }

    package var marker: RecordKey { key(kind: "m", index: 0) }

    package func chunk(_ index: Int) -> RecordKey { key(kind: "c", index: index) }

    package var chunkPrefix: [UInt8] { prefix(kind: "c") }

    private func prefix(kind: String) -> [UInt8] {
        FilePart.prefix + Array("\(kind):\(upload):\(attempt):".utf8)
    }

    private func key(kind: String, index: Int) -> RecordKey {
        let number: [UInt8] = [UInt8(index >> 8), UInt8(index & 0xff)]
        let header: [UInt8] = prefix(kind: kind) + Array("\(Hex.encode(number)):".utf8)
        guard let key = try? RecordKey(validating: header + fileKey.utf8) else {
            preconditionFailure("the initializer has left room for the header")
        }
        return key
    }
}
