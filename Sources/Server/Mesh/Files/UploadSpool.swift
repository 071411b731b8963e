// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Holds an upload on disk until it is complete, so that an abandoned one is never replicated.
///
/// The file is encrypted with a key that exists only in memory, so encryption at rest and erasures
/// can ignore it.
struct UploadSpool {
    let size: Int
    let hash: Digest
    private let file: SpoolFile
    private var cipher: SecretStream?
    private var offset: Int = 0

    /// Reads `source` until it returns nil. Its pieces may have any size.
    static func receive(from source: FileService.Source, in space: SpoolSpace) async throws -> Self
    {
        let (file, hash) = (try SpoolFile(in: space), RunningHash())
        var key: [UInt8] = []
        var cipher = SecretStream(generating: &key)
        var (chunk, size): ([UInt8], Int) = ([], 0)
        while let piece = try await source() {
            size += piece.count
            guard size <= FileHead.sizeMax else {
                throw MeshError(.tooLarge, "a file can have at most \(FileHead.sizeMax) bytes")
            }
            var rest: ArraySlice<UInt8> = piece[...]
            hash.update(rest)
            while chunk.count + rest.count >= FileHead.chunkBytes {
                let count: Int = FileHead.chunkBytes - chunk.count
                chunk += rest.prefix(count)
                try file.append(cipher.encrypt(chunk, isFinal: false))
                (chunk, rest) = ([], rest.dropFirst(count))
            }
            chunk += rest
        }
        if !chunk.isEmpty { try file.append(cipher.encrypt(chunk, isFinal: true)) }
        return Self(
            size: size, hash: hash.finish(), file: file,
            cipher: SecretStream(key: key, header: cipher.header))
    }

    /// Returns the chunks in order, each once.
    mutating func nextChunk() throws -> [UInt8] {
        let ciphertext: [UInt8] = try file.read(
            at: offset, count: FileHead.chunkBytes + SecretStream.overhead)
        offset += ciphertext.count
        guard let chunk = cipher?.decrypt(ciphertext)?.message else {
            throw MeshError(.storage, "the disk has corrupted the upload's temporary file")
        }
        return chunk
    }
}
