// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Keeps purged and erased records from coming back in a peer's commits.
///
/// A record is removed if an operator has ordered its erasure. A record is also removed if the
/// centre has put it on a *purge list* and the retention policy agrees. Lists can disappear when a
/// central server is revoked. `blocklists` names the records that must stay purged regardless.
struct PurgeFilter {
    let root: RootDocument
    let erasures: [Scope: ErasureSet]
    let blocklists: [Scope: DotSet]
    /// Milliseconds since 1970.
    let now: UInt64

    static func addReads(of message: CommitsMessage, to reads: inout ReadSet) {
        guard !message.scope.isBuiltIn else { return }
        var lastListIndex: UInt64?
        for commit in message.commits where !commit.records.isEmpty {
            // A commit has fewer records than one list covers, so it touches at most two lists.
            for sequence in [commit.header.first, commit.header.last]
            where (sequence - 1) / PurgeList.sequencesPerList != lastListIndex {
                lastListIndex = (sequence - 1) / PurgeList.sequencesPerList
                reads.keys.insert(KeyName(listOf: message.log, containing: sequence))
            }
        }
    }

    /// Whether `filter` can remove any record of a scope.
    func applies(to scope: Scope, in work: inout Workspace) -> Bool {
        if erasures[scope] != nil { return true }
        return !scope.isBuiltIn && work.purgeRule(of: scope, root: root, now: now).isEnabled
    }

    /// Returns the commit with each purged or erased record replaced by its hash.
    func filter(_ admitted: AdmittedCommit, in work: inout Workspace) -> AdmittedCommit {
        let (commit, log) = (admitted.commit, admitted.commit.header.log)
        let rule: PurgeRule? =
            log.scope.isBuiltIn ? nil : work.purgeRule(of: log.scope, root: root, now: now)
        let erased: ErasureSet? = erasures[log.scope]
        let blocklist: DotSet? = blocklists[log.scope]
        var dropped: [Int: Digest] = [:]
        var kept: [Int] = []
        for (index, sequence) in commit.sequences.enumerated() {
            let record: Record = admitted.records[index]
            let dot = Dot(author: log.author, sequence: sequence)
            let isBlocked: Bool = record.kind != .delete && blocklist?.contains(dot) == true
            let isPurged: Bool =
                erased?.covers(record, at: dot) == true
                || (rule?.allowsPurging(record, admitted.merge) == true
                    && (isBlocked || work.isOnPurgeList(sequence, of: log)))
            if isPurged {
                dropped[commit.header.offset(of: sequence)] = admitted.recordHashes[index]
            } else {
                kept.append(index)
            }
        }
        if dropped.isEmpty { return admitted }
        work.counts.purgedOnArrival += dropped.count
        return admitted.keeping(kept, dropping: dropped)
    }
}

extension KeyName {
    /// The purge list that can contain a sequence number of a log.
    package init(listOf log: LogName, containing sequence: UInt64) {
        self.init(
            scope: PurgeList.scope(for: log.scope),
            key: PurgeList.key(of: log, containing: sequence))
    }
}
