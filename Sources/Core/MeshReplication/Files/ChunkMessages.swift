// SPDX-License-Identifier: Apache-2.0

extension CommitsMessage {
    /// Records below this size are sent with normal priority, even if they are part of a file.
    package static let chunkBytesMin: Int = 16 << 10

    /// Whether the message has a file chunk, and is therefore sent after other commits.
    package var hasFileChunk: Bool {
        commits.contains { commit in
            commit.records.contains { bytes in
                guard bytes.count >= Self.chunkBytesMin,
                    let record = try? Record(decoding: bytes)
                else { return false }
                return FilePart.isPart(record.key)
            }
        }
    }
}
