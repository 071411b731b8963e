// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
package import MeshCore
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Stores and reads values of up to 64 MiB with constant memory.
///
/// A file consists of chunk records and a head, the metadata record under its key. The head is
/// listed, followed and deleted like any record, through `RecordService`.
public struct FileService: Sendable {
    /// Returns the next piece of a file, or nil at its end.
    public typealias Source = @Sendable () async throws -> [UInt8]?

    package let writer: FileWriter
    let reader: RecordReader
    let store: StoreReader

    /// Stores a file. Returns when the acknowledgement level is reached or the wait has ended.
    ///
    /// - Parameters:
    ///   - put: Gives the key, media type, conditions and expiry. Its body must be empty.
    ///   - source: Supplies the content. If it throws, nothing is stored.
    @discardableResult
    public func write(
        _ put: MeshWrite, options: MeshWriteOptions = MeshWriteOptions(),
        from source: @escaping Source
    ) async throws(MeshError) -> MeshWriteResult {
        guard case .put([], _) = put.operation else {
            throw MeshError(.wrongMerge, "a file is written with a put whose body is empty")
        }
        return try await store.readers.perform {
            try await writer.write(put, options, as: .local, from: source)
        }
    }

    /// Opens the visible version of a file; nil if the key holds no file.
    public func get(
        _ key: String, in namespace: String, site: String? = nil
    ) async throws(MeshError) -> MeshFile? {
        do throws(MeshError) {
            return try await store.readers.perform {
                try open(try RecordKey(key), in: namespace, site: site, upload: nil, as: .local)
            }
        } catch {
            guard error.code == .notFound else { throw error }
            return nil
        }
    }

    /// Opens a version of a file, and blocks while it reads the database.
    ///
    /// - Parameter upload: Selects one of several concurrent versions; nil for the visible one.
    package func open(
        _ key: RecordKey, in namespace: String, site: String?, upload: String?, as access: Access
    ) throws -> MeshFile {
        let found = try reader.versions(of: key, in: namespace, site: site, as: access)
        let selected: MeshRecord? =
            upload == nil ? found.value : found.records.first { $0.fileHead?.upload == upload }
        guard let record = selected else {
            let version: String = upload.map { " from the upload '\($0)'" } ?? ""
            throw MeshError(.notFound, "\(found.scope) has no file '\(key)'\(version)")
        }
        guard let head = record.fileHead else {
            throw MeshError(.notFound, "'\(key)' is not a file; read it from /v1/records")
        }
        let parts = FileParts(of: found.scope, in: store)
        guard let copy = try parts.completeCopy(of: head, at: key) else {
            throw MeshError(
                .damaged,
                "this server lacks part of the file '\(key)'; try again or use another server")
        }
        // If the key has several versions, its ETag does not identify one, so use the upload's ID.
        let isAmbiguous: Bool = upload != nil || record.hasOtherEntries
        return MeshFile(
            record: record, entityTag: isAmbiguous ? head.upload : record.version, head: head,
            copy: copy, parts: parts, readers: store.readers)
    }

    /// Writes an existing version of a file again, given its head, as when resolving a conflict.
    ///
    /// The content is copied, because another server may be deleting the chunks of that head.
    package func rewrite(
        _ put: MeshWrite, _ options: MeshWriteOptions, as access: Access
    ) async throws -> MeshWriteResult {
        guard case .put(let body, let type) = put.operation,
            let head = FileHead(contentType: type, body: body)
        else { throw MeshError(.badJSON, "the value is not the head of a file") }
        let key = try RecordKey(validating: put.key)
        // Search by content, because an earlier attempt may have replaced the named upload.
        let live: FileHead? = try reader.versions(
            of: key, in: put.namespace, site: options.site, as: access
        ).records.compactMap(\.fileHead).first { $0.hash == head.hash && $0.size == head.size }
        guard let live else {
            throw MeshError(
                .badContentType,
                "no version of '\(key)' has this content; upload it with PUT /v1/files")
        }
        let file: MeshFile = try open(
            key, in: put.namespace, site: options.site, upload: live.upload, as: access)
        var write: MeshWrite = put
        write.operation = .put([], contentType: head.type)
        let unread = Mutex<Range<Int>>(0..<live.chunkCount)
        return try await writer.write(write, options, as: access) {
            guard let index = unread.withLock({ $0.popFirst() }) else { return nil }
            return try await file.chunk(index)
        }
    }
}

extension MeshRecord {
    fileprivate var fileHead: FileHead? { FileHead(contentType: contentType, body: body) }
}
