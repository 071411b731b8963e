// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshStore

/// One version of a file. It stays readable for the grace period after it is replaced or deleted.
public struct MeshFile: Sendable {
    /// The file's metadata record, as lists and feeds show it.
    public let record: MeshRecord
    /// Two files with the same tag have the same content, on any server.
    package let entityTag: String
    let head: FileHead
    let copy: FileCopy
    let parts: FileParts
    let readers: ReaderPool

    /// The length in bytes.
    public var size: Int { head.size }
    /// The media type that the writer gave.
    public var contentType: String { head.type }

    /// Passes on the content, or the part of it within `range`, in pieces of up to 64 KiB.
    ///
    /// A read of the whole file verifies its hash before the last piece.
    public func read(
        _ range: Range<Int>? = nil, into receive: ([UInt8]) async throws -> Void
    ) async throws {
        let wanted: Range<Int> = range?.clamped(to: 0..<size) ?? 0..<size
        guard let last = wanted.last else { return }
        let hash: RunningHash? = wanted.count == size ? RunningHash() : nil
        for index in wanted.lowerBound / FileHead.chunkBytes...last / FileHead.chunkBytes {
            let (bytes, span) = (try await chunk(index), head.range(ofChunk: index))
            hash?.update(bytes[...])
            if let hash, span.contains(last), Hex.encode(hash.finish().array) != head.hash {
                throw MeshError(.damaged, "the content of '\(record.key)' does not match its hash")
            }
            let part: Range<Int> = wanted.clamped(to: span)
            try await receive(
                Array(bytes.dropFirst(part.lowerBound - span.lowerBound).prefix(part.count)))
        }
    }

    func chunk(_ index: Int) async throws(MeshError) -> [UInt8] {
        try await readers.perform {
            guard let bytes = try parts.chunk(index, of: copy, head: head) else {
                throw MeshError(.damaged, "'\(record.key)' was removed or damaged during the read")
            }
            return bytes
        }
    }
}
