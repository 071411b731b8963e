// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules

/// Reads the content of the files in one scope. Every method reads the database.
///
/// Under a file's key there is only a small `FileHead`. The content is in hidden records (*parts*).
/// Each upload attempt writes its own `FileCopy`: the chunks, and a marker record that says whether
/// the attempt has finished. For garbage collection and repair, this type also finds content
/// without a head, and heads without content.
package struct FileParts: Sendable {
    /// A copy that no live head needs.
    package struct Orphan: Hashable, Sendable {
        package let copy: FileCopy
        package let author: Author
        package let isUploadFinished: Bool
        /// The servers that have replaced or deleted the file.
        package let fileReplacedBy: Set<NodeID>
    }

    /// A live head that has no complete copy, with one of its deleted copies.
    package struct HeadWithoutContent: Sendable {
        package let head: FileHead
        package let copy: FileCopy
        package let deletedBy: Set<NodeID>
    }

    package struct Page: Sendable {
        package var orphans: [Orphan] = []
        package var headsWithoutContent: [HeadWithoutContent] = []
        /// The key after which the next page starts, if there is one.
        package var next: [UInt8]?
    }

    private static let chunksMax: Int = FileHead.sizeMax / FileHead.chunkBytes
    private static let markersPerRead: Int = 32

    private let store: StoreReader
    package let scope: Scope

    package init(of scope: Scope, in store: StoreReader) {
        (self.store, self.scope) = (store, scope)
    }

    /// Finds a copy of a file's content of which this server has every chunk.
    package func completeCopy(of head: FileHead, at key: RecordKey) throws -> FileCopy? {
        try store.read { try completeCopy(of: head, at: key, $0) }
    }

    /// Reads a chunk from the superseded records; nil if they no longer include it.
    package func deletedChunk(_ index: Int, of copy: FileCopy) throws -> [UInt8]? {
        try store.read { snapshot -> [UInt8]? in
            let name = KeyName(scope: scope, key: copy.chunk(index))
            // The chunk is live again if the server that deleted it has since been revoked.
            if let body = try value(of: name.key, snapshot) { return body }
            // Otherwise, find the record that the chunk's tombstone has superseded.
            var reads = ReadSet()
            for dot in try snapshot.versions(of: name).map(\.version.dot) {
                reads.supersededByRange[LogName(scope: scope, author: dot.author)] =
                    dot.sequence...dot.sequence
            }
            return try snapshot.fetch(reads).supersededByRange.values.joined()
                .first { $0.version.record.kind == .put }?.version.record.body
        }
    }

    /// Returns nil if the chunk is missing or has the wrong size. It bypasses the cache of keys.
    package func chunk(_ index: Int, of copy: FileCopy, head: FileHead) throws -> [UInt8]? {
        let body: [UInt8]? = try store.read { try value(of: copy.chunk(index), $0) }
        return body?.count == head.range(ofChunk: index).count ? body : nil
    }

    /// The keys of a copy's chunks in ascending order, including deleted ones.
    package func chunkKeys(of copy: FileCopy) throws -> [RecordKey] {
        try store.read { try keys(withPrefix: copy.chunkPrefix, $0) }
            .filter { FilePart.fileKey(of: $0) == copy.fileKey }
    }

    /// Counts the keys of parts, including deleted ones. It reads each of them from an index.
    package func count() throws -> Int {
        var count: Int = 0
        try store.read { try scan(prefix: FilePart.prefix, $0) { count += $0.count } }
        return count
    }

    /// Examines one page of markers, including deleted ones.
    package func examine(after start: [UInt8]) throws -> Page {
        let erasures: ErasureSet? = store.purging.erasures[scope]
        return try store.read(allOf: scope) { snapshot -> Page in
            var page = Page()
            guard try snapshot.hasFileParts(in: scope) else { return page }
            let markers = try snapshot.states(
                in: scope, from: start, including: false, limit: Self.markersPerRead
            ).filter { $0.key.starts(with: FileCopy.markerPrefix) }
            for entry in markers {
                guard let key = entry.versions.first?.version.record.key else { continue }
                let state = KeyState(key, positioned: entry.versions)
                if let found = try orphan(marker: state, snapshot) { page.orphans.append(found) }
                if let found = try headWithoutContent(marker: state, erasures: erasures, snapshot) {
                    page.headsWithoutContent.append(found)
                }
            }
            // A corrupt head would make its copy look like an orphan.
            guard snapshot.corruptItems.isEmpty else { throw StoreError.repairing(scope) }
            if markers.count == Self.markersPerRead { page.next = markers.last?.key }
            return page
        }
    }

    private func completeCopy(
        of head: FileHead, at key: RecordKey, _ snapshot: any RecordSnapshot
    ) throws -> FileCopy? {
        let prefix: [UInt8] = FileCopy.markerPrefix + Array(head.upload.utf8)
        return try keys(withPrefix: prefix, snapshot).compactMap { FileCopy(marker: $0) }
            .filter { try $0.fileKey == key && value(of: $0.marker, snapshot) != nil }
            .first { try isComplete($0, for: head, snapshot) }
    }

    private func headWithoutContent(
        marker state: KeyState, erasures: ErasureSet?, _ snapshot: any RecordSnapshot
    ) throws -> HeadWithoutContent? {
        let isCopyDeleted: Bool = state.value == nil
        guard isCopyDeleted, let copy = FileCopy(marker: state.key) else { return nil }
        for (version, _) in try snapshot.versions(of: KeyName(scope: scope, key: copy.fileKey)) {
            let record: Record = version.record
            guard let head = FileHead(contentType: record.contentType, body: record.body),
                head.upload == copy.upload, erasures?.covers(record, at: version.dot) != true,
                try completeCopy(of: head, at: copy.fileKey, snapshot) == nil
            else { continue }
            return HeadWithoutContent(
                head: head, copy: copy, deletedBy: Set(state.stored.map(\.dot.author.node)))
        }
        return nil
    }

    private func orphan(marker state: KeyState, _ snapshot: any RecordSnapshot) throws -> Orphan? {
        guard let copy = FileCopy(marker: state.key),
            let marker = state.stored.first(where: { $0.record.kind == .put }),
            marker.merge == .register  // Records under `.log` cannot be deleted.
        else { return nil }
        let isUploadFinished: Bool = marker.record.body == [FileCopy.State.closed.rawValue]
        let file = KeyName(scope: scope, key: copy.fileKey)
        let versions = try snapshot.versions(of: file).map(\.version)
        for record in versions.map(\.record) where record.contentType == FileHead.contentType {
            // An unreadable head may come from a later release and need this copy, so keep it.
            guard let head = FileHead(contentType: record.contentType, body: record.body) else {
                return nil
            }
            guard head.upload == copy.upload else { continue }
            if try isUploadFinished || isComplete(copy, for: head, snapshot) { return nil }
        }
        // If the uploader's log is corrupt or forked, the file's head may merely be missing here.
        let logHead = try snapshot.head(of: LogName(scope: scope, author: marker.dot.author))
        guard logHead.firstCorrupt == nil, isUploadFinished || logHead.forkStart == nil else {
            return nil
        }
        return Orphan(
            copy: copy, author: marker.dot.author, isUploadFinished: isUploadFinished,
            fileReplacedBy: Set(versions.map(\.dot.author.node)))
    }

    /// Whether every chunk of a copy is stored. A deleted chunk still has a key, so counting keys
    /// is not enough. Deletion always starts with chunk 0, so if chunk 0 has a value, no chunk has
    /// been deleted.
    private func isComplete(
        _ copy: FileCopy, for head: FileHead, _ snapshot: any RecordSnapshot
    ) throws -> Bool {
        if head.size > 0, try value(of: copy.chunk(0), snapshot) == nil { return false }
        var count: Int = 0
        try scan(prefix: copy.chunkPrefix, snapshot) { count += $0.count }
        return count == head.chunkCount
    }

    private func value(of key: RecordKey, _ snapshot: any RecordSnapshot) throws -> [UInt8]? {
        try snapshot.state(of: KeyName(scope: scope, key: key))?.value?.record.body
    }

    private func keys(
        withPrefix prefix: [UInt8], _ snapshot: any RecordSnapshot
    ) throws -> [RecordKey] {
        var found: [[UInt8]] = []
        try scan(prefix: prefix, snapshot) { found += $0.prefix(Self.chunksMax - found.count) }
        return try found.map { try RecordKey(validating: $0) }
    }

    /// Most ranges are short, so the pages start small.
    private func scan(
        prefix: [UInt8], _ snapshot: any RecordSnapshot, visit: ([[UInt8]]) -> Void
    ) throws {
        var (start, limit): ([UInt8], Int) = (prefix, 4)
        while true {
            let page: [[UInt8]] =
                try snapshot.keys(in: scope, from: start, including: false, limit: limit)
                .filter { $0.starts(with: prefix) }
            visit(page)
            guard page.count == limit, let last = page.last else { return }
            (start, limit) = (last, min(limit * 16, Self.chunksMax))
        }
    }
}

extension RecordSnapshot {
    /// Whether the first key from `start` on belongs to a part of a file. It reads no value.
    func hasFileParts(in scope: Scope, from start: [UInt8] = FilePart.prefix) throws -> Bool {
        guard !scope.isBuiltIn, start.lexicographicallyPrecedes(FilePart.end) else { return false }
        return try keys(in: scope, from: start, including: true, limit: 1)
            .contains { $0.starts(with: FilePart.prefix) }
    }
}
