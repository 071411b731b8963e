// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Stores a file as records: a marker for the upload, the chunks, and last the head, which holds
/// the metadata and makes the file visible. Call it on a reader thread.
package struct FileWriter: Sendable {
    private static let attemptsMax: Int = 3
    /// Uploads leave this much disk space to other records.
    private static let diskReserve: Int = 64 << 20

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let records: RecordWriter
    private let uploads: ActiveUploads
    private let space: SpoolSpace

    init(writer: StoreWriter, records: RecordWriter, uploads: ActiveUploads, directory: String) {
        (self.writer, self.records, self.uploads) = (writer, records, uploads)
        space = SpoolSpace(
            directory: directory, subject: "the upload", bytesMax: .max, reserve: Self.diskReserve,
            refusal: MeshError(
                .diskFull, "an upload needs free disk space of twice its size, plus 64 MiB"))
    }

    /// Writes a put whose value comes from `source`. Access is checked before the first read.
    package func write(
        _ put: MeshWrite, _ options: MeshWriteOptions, as access: Access,
        from source: FileService.Source
    ) async throws -> MeshWriteResult {
        guard case .put(_, let type) = put.operation, FileHead.isValid(type: type) else {
            throw MeshError(
                .badContentType, "a file needs a content type of 1 to 127 bytes of printable ASCII")
        }
        let empty = FileHead(size: 0, type: type, hash: .zero, request: [])
        _ = try records.prepare(put.storing(empty), options, as: access)
        let (name, isLog) = try target(of: put, site: options.site)
        try uploads.acquireSlot()
        defer { uploads.releaseSlot() }

        let spool: UploadSpool = try await UploadSpool.receive(from: source, in: space)
        let request: [UInt8] =
            options.idempotencyKey.map { Array("\(access.owner) \($0)".utf8) } ?? Sodium.random(16)
        let head = FileHead(size: spool.size, type: type, hash: spool.hash, request: request)
        let write: PreparedWrite = try records.prepare(put.storing(head), options, as: access)

        // A log namespace is append-only, so a refused upload's chunks could not be deleted.
        // Uploads to the same key therefore take turns.
        if isLog { try await uploads.lock(name) }
        defer { if isLog { uploads.unlock(name) } }
        // Skip the chunks if the write was already applied, or if its append-only key is taken.
        guard try await records.wouldApply(write),
            try !isLog || store.get(name.key, in: name.scope) == nil
        else { return try await records.submit(write) }

        // Acknowledging the head covers the chunks only if one writer generation wrote them all. If
        // a process pause or a repair starts a new generation, the chunks are written again.
        for _ in 0..<Self.attemptsMax {
            let upload = CopyWriter(of: head, at: name, in: writer)
            uploads.markUnfinished(upload.copy)
            defer { uploads.markFinished(upload.copy) }
            var unread: UploadSpool = spool
            let author: Author? = try await upload.save { _ in try unread.nextChunk() }
            guard let author else { continue }
            do {
                let result: MeshWriteResult = try await records.submit(write.pinned(to: author))
                if !isLog, store.author == author { upload.close() }
                return result
            } catch {
                guard error.code == .busy, store.author != author else { throw error }
            }
        }
        throw MeshError(.busy, "pauses, clock changes or repairs interrupted the upload; try again")
    }

    private func target(of put: MeshWrite, site: String?) throws -> (name: KeyName, isLog: Bool) {
        guard put.key.count <= FilePart.fileKeyBytesMax else {
            throw MeshError(
                .badKey,
                "the key has \(put.key.count) bytes; a file's limit is \(FilePart.fileKeyBytesMax)")
        }
        let resolver = ScopeResolver(store: store)
        let merge: MergeKind = try resolver.policy(of: put.namespace).merge
        guard merge == .register || merge == .log else {
            throw MeshError(
                .wrongMerge,
                "\(put.namespace) is a \(merge.name) namespace; files need a register or a log")
        }
        let scope: Scope = try resolver.scope(of: put.namespace, site: site)
        return (KeyName(scope: scope, key: try RecordKey(validating: put.key)), merge == .log)
    }
}

extension MeshWrite {
    fileprivate func storing(_ head: FileHead) -> MeshWrite {
        var write: MeshWrite = self
        write.operation = .put(head.encoded, contentType: FileHead.contentType)
        write.isFileHead = true
        return write
    }

    /// Refuses a client's write to the parts of a file, and a head that has no content.
    func refuseFileRecords() throws(MeshError) {
        guard !key.starts(with: FilePart.prefix) else {
            throw MeshError(.badKey, "keys that start with '%00file:' are reserved for files")
        }
        guard case .put(_, FileHead.contentType) = operation, !isFileHead else { return }
        throw MeshError(
            .badContentType,
            "this value only describes a file; upload its content with PUT /v1/files or 'meshctl file put'"
        )
    }
}
