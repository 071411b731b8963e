// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Writes the records of one attempt to upload a file (a *copy*): a marker that says whether the
/// upload is still open, and one record for each chunk. Call it on a reader thread.
struct CopyWriter: Sendable {
    /// Other writes wait for the transaction in progress, so few chunks are queued at a time.
    private static let chunksInFlight: Int = 8

    let copy: FileCopy
    private let head: FileHead
    private let scope: Scope
    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    init(of head: FileHead, at name: KeyName, in writer: StoreWriter) {
        guard let copy = FileCopy(of: name.key, upload: head.upload, attempt: Sodium.random(8))
        else { preconditionFailure("the caller has checked the length of the key") }
        (self.copy, self.head, self.scope, self.writer) = (copy, head, name.scope, writer)
    }

    /// - Returns: the author (node and writer generation) of those records; nil if the generation
    ///   changed meanwhile or a chunk was lost.
    func save(chunk: (Int) throws -> [UInt8]) async throws -> Author? {
        let author: Author? = try await writer.write(mark(.open)).first?.dot?.author
        try await withThrowingTaskGroup(of: Void.self) { [writer] group in
            for index in 0..<head.chunkCount {
                if index >= Self.chunksInFlight { try await group.next() }
                guard store.author == author else { break }
                let request: WriteRequest = put(try chunk(index), at: copy.chunk(index))
                group.addTask { _ = try await writer.write(request) }
            }
            try await group.waitForAll()
        }
        let complete = try FileParts(of: scope, in: store).completeCopy(of: head, at: copy.fileKey)
        return complete != nil && store.author == author ? author : nil
    }

    /// Marks the upload as closed. It does not wait, as a failure only delays garbage collection.
    func close() {
        writer.write(mark(.closed)) { [store] in store.report($0, of: "mark an upload as complete")
        }
    }

    private func mark(_ state: FileCopy.State) -> WriteRequest {
        put([state.rawValue], at: copy.marker)
    }

    private func put(_ body: [UInt8], at key: RecordKey) -> WriteRequest {
        WriteRequest(
            scope: scope, writes: [Write(.put, key, contentType: FileCopy.contentType, body: body)])
    }
}
