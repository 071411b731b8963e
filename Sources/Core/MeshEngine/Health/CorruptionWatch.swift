// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Decides when to stop waiting for peers to repair corrupt records, and to rewrite them locally.
struct CorruptionWatch {
    private let rewriteInterval: Duration
    /// The store's count of corruption events, and when it last changed.
    private var lastCorruption: (count: Int, at: Instant)?
    private var lastRewrite: Instant?

    init(rewriteInterval: Duration) { self.rewriteInterval = rewriteInterval }

    /// Asks the store to rewrite the records whose signed commit is corrupt. First, every linked
    /// peer must have been in sync since the corruption, which shows that no peer has the commit.
    ///
    /// An unreachable server may have the commit or a newer record, so its site is excluded. An
    /// unreachable central server may have written anywhere, so it prevents any rewrite.
    ///
    /// - Returns: whether there is corruption that a peer may still repair.
    mutating func check(
        _ counts: StoreCounts, links: LinkTable, progress: PeerProgress, membership: Membership,
        now: Instant, _ out: inout Output
    ) -> Bool {
        guard counts.corruptRecords > 0 else { return false }
        if lastCorruption?.count != counts.corruptionEvents {
            lastCorruption = (counts.corruptionEvents, now)
        }
        let corruptedAt: Instant = lastCorruption?.at ?? now
        let haveAllPeersSynced: Bool = links.unordered.allSatisfy { link in
            progress.lastInSync(link.node).map { $0 > corruptedAt } ?? false
        }
        guard !links.isEmpty, haveAllPeersSynced else { return true }
        let unreachable = membership.members.filter { [.suspect, .away].contains($0.state) }
        let isDue: Bool = lastRewrite.map { now.since($0) >= rewriteInterval } ?? true
        if isDue, !unreachable.contains(where: \.isCentral) {
            lastRewrite = now
            out.request(.rewriteUnsigned(exceptOf: Set(unreachable.map(\.site))))
        }
        return false
    }
}
