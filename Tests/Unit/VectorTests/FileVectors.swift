// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import Testing

/// A file is stored as a head record that describes it, a marker for the upload attempt, and chunk
/// records. The vector `file-records` has the head's JSON, and then the keys of the other records.
@Suite struct FileVectors {
    private let lines: [String]

    init() throws {
        let file: URL = Vector.folder.appendingPathComponent("file-records")
        lines = try String(contentsOf: file, encoding: .utf8)
            .split(separator: "\n").dropFirst().map(String.init)
    }

    /// The file is one byte longer than 64 KiB, so it needs two chunks.
    @Test func `a file has the head and the keys of its specification`() throws {
        let head = FileHead(
            size: 65_537, type: "image/png", hash: Blake2b.hash(Array(repeating: 0, count: 65_537)),
            request: Array("token/till 17".utf8))
        let key = try RecordKey("a/b")
        let copy = try #require(FileCopy(of: key, upload: head.upload, attempt: Array(0..<8)))
        let parts: [RecordKey] = [copy.marker] + (0..<head.chunkCount).map(copy.chunk)
        #expect(head.encoded == Array(lines[0].utf8))
        #expect(parts.map(\.description) == Array(lines[1...]))
        #expect(FileHead(contentType: FileHead.contentType, body: head.encoded) == head)
        #expect(parts.map { FileCopy(marker: $0) } == [copy, nil, nil])
        #expect(parts.allSatisfy { FilePart.fileKey(of: $0) == key })
    }

    /// Each argument is a text in the valid head, and its replacement. The cases are a negative
    /// size, a size of 64 MiB plus one byte, a line break in the media type, a missing member and
    /// truncated JSON.
    @Test(arguments: [
        ["65537", "-1"], ["65537", "67108865"], ["png", #"png\r\n"#], ["upload", "other"],
        ["}", ""],
    ])
    func `a malformed head is not a file`(edit: [String]) {
        let body: String = lines[0].replacingOccurrences(of: edit[0], with: edit[1])
        #expect(FileHead(contentType: FileHead.contentType, body: Array(body.utf8)) == nil)
    }
}
