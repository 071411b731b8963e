// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// The page table of a local archive, from which an operator can recover application records that
/// were discarded because their author was revoked or their log forked.
///
/// The table and its pages are metadata values in the database, for two reasons. A record is
/// archived in the transaction that discards it. And when an operator erases a key, scrubbing the
/// database file reaches the archived copies too.
package struct DiscardArchive {
    package static let metadataKey: String = "discarded"
    package static let retentionPeriod: Duration = .seconds(30 * 86_400)
    package static let bytesMax: Int = 16 << 20
    private static let pagesMax: Int = 4096
    private static let pageBytes: Int = 16 << 10

    /// A page of size 0 is free.
    package private(set) var pageSizes: [Int] = []
    /// The number of records that did not fit since the archive was last empty.
    package private(set) var overflowCount: UInt64 = 0

    package init(decoding bytes: [UInt8]?) {
        var reader = WireReader(bytes ?? [])
        overflowCount = (try? reader.u64()) ?? 0
        while let size = try? reader.u32() { pageSizes.append(Int(size)) }
    }

    package var isEmpty: Bool { pageSizes.allSatisfy { $0 == 0 } }

    package static func metadataKey(ofPage page: Int) -> String { "\(metadataKey)/\(page)" }

    /// Reports records as an incident and archives those that fit. Expiry tombstones, parts of
    /// files and erased records are skipped. The caller must have read `metadataKey` into `work`.
    static func add(
        _ versions: [RecordVersion], of scope: Scope, context: RuleContext,
        in work: inout Workspace
    ) {
        guard !scope.isBuiltIn, context.droppedNamespaces[scope.namespace] == nil else { return }
        // Pack the records into pages. `discardedAt` stays 0 until a trusted clock sets it.
        var pages: [(bytes: [UInt8], count: UInt64)] = []
        for version in versions
        where !version.record.isExpiry && !FilePart.isPart(version.record.key)
            && context.erasures[scope]?.covers(version.record, at: version.dot) != true
        {
            work.report(.discarded, version.record.key, in: scope, at: version.dot)
            if (pages.last?.bytes.count ?? .max) >= pageBytes { pages.append(([], 0)) }
            pages[pages.count - 1].bytes +=
                DiscardedRecord(scope: scope, version: version, discardedAt: 0).encoded
            pages[pages.count - 1].count += 1
        }
        var archive = Self(decoding: work.metadata(metadataKey))
        for (bytes, count) in pages {
            let page: Int = archive.pageSizes.firstIndex(of: 0) ?? archive.pageSizes.count
            if page < pagesMax, archive.pageSizes.reduce(bytes.count, +) <= bytesMax {
                archive.set(page, to: context.cipher?.encrypt(bytes) ?? bytes, in: &work)
            } else {
                archive.overflowCount &+= count
            }
        }
        if !pages.isEmpty { archive.save(in: &work) }
    }

    /// Does nothing if the page has changed since it was read.
    static func replace(_ page: Int, old: [UInt8]?, new: [UInt8], in work: inout Workspace) {
        guard work.metadata(metadataKey(ofPage: page)) == old else { return }
        var archive = Self(decoding: work.metadata(metadataKey))
        archive.set(page, to: new, in: &work)
        if archive.isEmpty { archive.overflowCount = 0 }
        archive.save(in: &work)
    }

    private mutating func set(_ page: Int, to bytes: [UInt8], in work: inout Workspace) {
        while pageSizes.count <= page { pageSizes.append(0) }
        pageSizes[page] = bytes.count
        work.setMetadata(Self.metadataKey(ofPage: page), to: bytes)
    }

    private func save(in work: inout Workspace) {
        var writer = WireWriter()
        writer.u64(overflowCount)
        for size in pageSizes { writer.u32(UInt32(clamping: size)) }
        work.setMetadata(Self.metadataKey, to: writer.bytes)
    }
}
