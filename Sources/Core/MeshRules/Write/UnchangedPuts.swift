// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Decides whether a register's stored version can stand in for a put, which then needs no record.
///
/// The version must be this server's own. Revoking another server could remove that server's
/// version.
struct UnchangedPuts {
    let author: Author
    /// A connector recognises its records by their origin, so that must be equal too.
    let origin: WriteOrigin?
    /// An erased version stays live until the purge reaches it.
    let erasures: ErasureSet?
    /// Whether a restore or a rebuild may have lost the successors of earlier generations' records.
    let mayLackRecords: Bool

    func canSkip(_ write: Write, over live: [RecordVersion]) -> Bool {
        guard let version = Self.identicalVersion(to: write, among: live) else { return false }
        let writer: Author = version.dot.author
        return (mayLackRecords ? writer == author : writer.node == author.node)
            && WriteOrigin(version.record.extensions) == origin
            && erasures?.covers(version.record, at: version.dot) != true
    }

    /// Returns nil if the write changes the value, resolves a conflict, or sets or ends a lifetime.
    static func identicalVersion(to write: Write, among live: [RecordVersion]) -> RecordVersion? {
        guard live.count == 1, let version = live.first, version.merge == .register,
            case .put(let type, let body) = write.effect, version.record.kind == .put,
            version.record.body == body, version.record.contentType == type,
            write.ttlSeconds == nil, version.record.lifetime == nil
        else { return nil }
        return version
    }
}
