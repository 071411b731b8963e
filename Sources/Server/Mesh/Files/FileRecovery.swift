// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Rewrites a file's content from its deleted chunks. Revoking a server can undo its deletion of a
/// file. That revives the file's head (its metadata record), which then lacks its content.
struct FileRecovery: Sendable {
    let file: FileParts.HeadWithoutContent
    let parts: FileParts
    let writer: StoreWriter

    /// Deleted records are retained for a while. This writes nothing unless all chunks still are.
    func run() async throws {
        // There is nothing to do if another deleted copy of this file has just been recovered.
        guard try parts.completeCopy(of: file.head, at: file.copy.fileKey) == nil else { return }
        let hash = RunningHash()
        for index in 0..<file.head.chunkCount { hash.update(try chunk(index)[...]) }
        guard Hex.encode(hash.finish().array) == file.head.hash else { throw loss }
        let name = KeyName(scope: parts.scope, key: file.copy.fileKey)
        let copy = CopyWriter(of: file.head, at: name, in: writer)
        if try await copy.save(chunk: chunk) != nil { copy.close() }
    }

    private func chunk(_ index: Int) throws -> [UInt8] {
        guard let bytes = try parts.deletedChunk(index, of: file.copy),
            bytes.count == file.head.range(ofChunk: index).count
        else { throw loss }
        return bytes
    }

    /// The log must not name the key, which may be erased later.
    private var loss: MeshError {
        MeshError(.damaged, "the upload \(file.head.upload) in \(parts.scope) has no content left")
    }
}
