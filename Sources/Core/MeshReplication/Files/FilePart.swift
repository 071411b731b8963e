// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The keys of the hidden records that hold a file's content. See the article `FileFormat`.
package enum FilePart {
    /// No client can use this prefix, because no release's HTTP API accepts a percent escape in a
    /// key.
    package static let prefix: [UInt8] = Array("%00file:".utf8)
    /// The lowest byte string that follows the keys of all parts.
    package static let end: [UInt8] = Array("%00file;".utf8)
    /// The length of `%00file:c:UPLOAD:ATTEMPT:INDEX:`, which precedes the file's own key.
    package static let headerBytes: Int = 65
    package static let fileKeyBytesMax: Int = RecordKey.byteCountMax - headerBytes

    package static func isPart(_ key: RecordKey) -> Bool { key.utf8.starts(with: prefix) }

    /// The key of the file that a part belongs to; nil for any other key.
    package static func fileKey(of key: RecordKey) -> RecordKey? {
        isPart(key) ? try? RecordKey(validating: Array(key.utf8.dropFirst(headerBytes))) : nil
    }
}
