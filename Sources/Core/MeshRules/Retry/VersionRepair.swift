// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A version of a register or field, with what is known about duplicates of the same write.
struct VersionWithAttempts {
    let stored: RecordVersion
    let isLive: Bool
    /// Nil unless several servers applied the request. Each application is an *attempt*.
    let attempts: RequestAttempts?
    /// Set if the record is a repair that repeats an earlier write.
    let reassertion: Reassertion?
    private let idAndFingerprint: [[UInt8]]?

    init(_ stored: RecordVersion, isLive: Bool, attempts: RequestAttempts?) {
        let fingerprint = RequestFingerprint(stored.record.extensions)
        self.stored = stored
        self.isLive = isLive
        self.attempts = attempts?.fingerprint == fingerprint ? attempts : nil
        reassertion = Reassertion(stored.record.extensions)
        idAndFingerprint = fingerprint.flatMap { fingerprint in
            RequestInfo(stored.record.extensions).map { [$0.id, fingerprint.field.bytes] }
        }
    }

    /// False if the record is for a single field of an object.
    var isWholeKey: Bool { stored.record.part.isEmpty }

    /// Whether the same write also exists under another dot (author and sequence number).
    var isDuplicated: Bool { attempts != nil || reassertion != nil }

    /// Whether another server applied the request first.
    var isLateAttempt: Bool { attempts.map { $0.firstAuthor != write.dot.author } ?? false }

    /// The client's write: the dot of its original record, and the time of its first attempt.
    var write: Reassertion.Write {
        let original =
            reassertion?.original ?? .init(dot: stored.dot, firstStamp: stored.record.stamp)
        return Reassertion.Write(
            dot: original.dot,
            firstStamp: min(original.firstStamp, attempts?.firstStamp ?? original.firstStamp))
    }

    func isSameWrite(as other: VersionWithAttempts) -> Bool {
        write.dot == other.write.dot
            || (idAndFingerprint != nil && idAndFingerprint == other.idAndFingerprint)
    }
}

/// Plans the repair of one key after several servers have applied the same retried request.
///
/// 1. A client sends x = 1 to server A, which stalls.
/// 2. The client retries at B, and then writes x = 2 there.
/// 3. A applies x = 1. This *late attempt* is stale, yet overwrites x = 2 or becomes its sibling.
/// 4. B *reasserts* x = 2: it writes it again, with a version vector that covers A's record.
///
/// A server reasserts only its own writes. A record's `part` is its field name, or empty for the
/// whole object. See the design in `Documentation/Internals/Retries.md`.
struct VersionRepair {
    /// A repair that rests on timestamps alone is made only this soon after the late attempt.
    /// Later, clients may have come to rely on the attempt's value.
    static let restoreWindowMilliseconds: UInt64 = 600_000

    /// A record to write, and the versions that it is meant to supersede.
    struct Correction {
        let record: Record
        let merge: MergeKind
        let supersedes: Set<Dot>
        let staleCount: Int
    }

    /// The key's live versions, and those that a duplicated write has superseded.
    let versions: [VersionWithAttempts]
    let generations: ScopeGenerations
    let node: NodeID
    let nowMilliseconds: UInt64

    /// The records to write, in order.
    var corrections: [Correction] {
        let localVersions = versions.filter { $0.stored.dot.author.node == node }
        var plans: [(version: VersionWithAttempts, stale: [VersionWithAttempts])] =
            localVersions.compactMap { version in
                let stale =
                    version.isLive ? staleSiblings(of: version) : staleOverwriters(of: version)
                return stale.isEmpty ? nil : (version, stale)
            }
        // Rewriting a whole object supersedes this node's fields, so rewrite the fields afterwards.
        if plans.contains(where: { $0.version.isWholeKey }) {
            let planned = Set(plans.flatMap { $0.stale + [$0.version] }.map(\.stored.dot))
            plans += localVersions.filter {
                $0.isLive && !$0.isWholeKey && !planned.contains($0.stored.dot)
            }.map { ($0, []) }
        }
        let wholeKeyFirst =
            plans.filter(\.version.isWholeKey) + plans.filter { !$0.version.isWholeKey }
        return wholeKeyFirst.compactMap { correction(of: $0.version, over: $0.stale) }
            + localVersions.filter { $0.isLive && $0.isWholeKey }.flatMap(fieldDeletions)
    }

    /// Whether `version` is newer than the request that wrote `duplicate`. Normally the test is
    /// whether the author of `version` had seen any attempt of the request.
    private func isNewer(_ version: VersionWithAttempts, than duplicate: VersionWithAttempts)
        -> Bool
    {
        if version.isSameWrite(as: duplicate) { return false }
        // Use the original record's version vector (`context`) if that record is still retained,
        // because a reassertion's vector covers more than the client had seen.
        let seen = (original(of: version) ?? version.stored).record.context
        let attemptDots =
            (duplicate.attempts?.startDots ?? [])
            + (duplicate.reassertion.map { [$0.original.dot] } ?? [])
        let hasSeenRequest = attemptDots.contains {
            generations.precedes($0, version.write.dot) || seen.covers($0, generations: generations)
        }
        guard hasSeenRequest else { return false }
        // `version` may be a late attempt too, or an earlier repair may have marked it stale. Each
        // write may then have seen the other, so compare the timestamps of the first attempts.
        let markedStale = duplicate.reassertion?.staleWrites.first { $0.dot == version.write.dot }
        guard version.isLateAttempt || markedStale != nil else { return true }
        let firstStamp = min(
            version.write.firstStamp, markedStale?.firstStamp ?? version.write.firstStamp)
        return (firstStamp, version.write.dot) > (duplicate.write.firstStamp, duplicate.write.dot)
    }

    /// Whether the order of events was: a request's first attempt, then `version`, then the recent
    /// late `attempt`. The author of `version` may not have seen the request at all, so this test
    /// uses timestamps instead of version vectors.
    private func isStaleByTime(_ attempt: VersionWithAttempts, after version: VersionWithAttempts)
        -> Bool
    {
        let applied = attempt.stored.record.stamp
        return attempt.isLateAttempt && attempt.reassertion == nil && !version.isLateAttempt
            && attempt.write.firstStamp < version.write.firstStamp
            && version.write.firstStamp < applied
            && nowMilliseconds <= applied.milliseconds &+ Self.restoreWindowMilliseconds
    }

    private func original(of version: VersionWithAttempts) -> RecordVersion? {
        guard let dot = version.reassertion?.original.dot else { return version.stored }
        return versions.first { $0.stored.dot == dot }?.stored
    }

    /// The late attempts that are live alongside `version`, although `version` is the newer write.
    private func staleSiblings(of version: VersionWithAttempts) -> [VersionWithAttempts] {
        let record = version.stored.record
        return versions.filter { other in
            // A put without a field name only says that the object exists, so two never conflict.
            let isObjectMarker =
                other.stored.merge == .fields && other.isWholeKey
                && other.stored.record.kind == .put && record.kind == .put
            return other.isLive && other.stored.merge == version.stored.merge && !isObjectMarker
                && other.stored.record.part == record.part && isNewer(version, than: other)
        }
    }

    /// The late attempts that overwrote `version`; empty if a legitimate write overwrote it too.
    private func staleOverwriters(of version: VersionWithAttempts) -> [VersionWithAttempts] {
        var stale: [VersionWithAttempts] = []
        for other in versions
        where other.stored.mergeInput.supersedes(
            version.stored.mergeInput, generations: generations)
        {
            if other.isSameWrite(as: version) { return [] }
            if isNewer(version, than: other) || isStaleByTime(other, after: version) {
                stale.append(other)
                continue
            }
            // A reassertion takes over the version vectors of the late attempts that it replaces,
            // and so can cover `version` by accident. Ignore `other` if this is what happened.
            guard let reassertion = other.reassertion, original(of: other) != nil,
                !reassertion.staleWrites.contains(where: { $0.dot == version.write.dot })
            else { return [] }
        }
        return stale
    }

    /// A late attempt can add fields to an object that was since deleted or recreated. Returns a
    /// tombstone for each stale field. Reasserting the whole object instead would also supersede
    /// valid fields by the same author.
    private func fieldDeletions(for object: VersionWithAttempts) -> [Correction] {
        let fields = versions.filter { $0.isLive && !$0.isWholeKey }
        return Dictionary(grouping: fields, by: \.stored.record.part)
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .compactMap { part, siblings in
                guard siblings.contains(where: { $0.stored.record.kind == .put }),
                    siblings.allSatisfy({
                        $0.stored.merge == object.stored.merge && isNewer(object, than: $0)
                    })
                else { return nil }
                return correction(of: object, deletingField: part, over: siblings)
            }
    }

    /// Builds the record that supersedes `stale`: a copy of `version`, or a tombstone for `field`.
    private func correction(
        of version: VersionWithAttempts, deletingField field: [UInt8]? = nil,
        over stale: [VersionWithAttempts]
    ) -> Correction? {
        // Two servers could answer each other's reassertions forever. `depth` limits the exchange.
        let depth = stale.compactMap(\.reassertion?.depth).max() ?? 0
        guard depth < Reassertion.depthMax else { return nil }
        let reassertion = Reassertion(
            of: version.write, depth: depth + 1,
            superseding: stale.prefix(Reassertion.staleWritesMax).map(\.write))
        let source = version.stored.record
        let isRewrite = field == nil
        let replaced = (isRewrite ? stale + [version] : stale).map(\.stored)
        let dots = Set(replaced.map(\.dot))
        let context = Context(replaced.flatMap { $0.record.context.dots + [$0.dot] })
        let record = Record(
            kind: isRewrite ? source.kind : .delete, stamp: source.stamp, key: source.key,
            part: field ?? source.part, context: context.truncated(keeping: dots),
            contentType: isRewrite ? source.contentType : "", body: isRewrite ? source.body : [],
            extensions: (isRewrite ? source.extensions : .none).setting(reassertion.field))
        let duplicateDots = versions.filter { $0.isSameWrite(as: version) }.map(\.stored.dot)
        return Correction(
            record: record, merge: version.stored.merge, supersedes: dots.union(duplicateDots),
            staleCount: stale.count)
    }
}
