// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A version of a register or field, with what is known about duplicates of the same write.
struct TracedVersion {
    let held: HeldVersion
    let isLive: Bool
    /// Nil unless several servers applied the request. Each application is an *attempt*.
    let attempts: RequestTrace?
    /// Set if the record is a repair that repeats an earlier write.
    let reassertion: Reassertion?
    private let request: [[UInt8]]?

    init(_ held: HeldVersion, isLive: Bool, attempts: RequestTrace?) {
        let fingerprint = RequestFingerprint(held.record.extensions)
        self.held = held
        self.isLive = isLive
        self.attempts = attempts?.fingerprint == fingerprint ? attempts : nil
        reassertion = Reassertion(held.record.extensions)
        request = fingerprint.flatMap { fingerprint in
            RequestInfo(held.record.extensions).map { [$0.id, fingerprint.field.bytes] }
        }
    }

    /// Whether the same write also exists under another dot (author and sequence number).
    var isCopy: Bool { attempts != nil || reassertion != nil }

    /// Whether another server applied the request first.
    var isLateAttempt: Bool { attempts.map { $0.author != write.dot.author } ?? false }

    /// The client's write: the dot of its original record, and the time of its first attempt.
    var write: Reassertion.Write {
        let own = reassertion?.original ?? .init(dot: held.dot, origin: held.record.stamp)
        return Reassertion.Write(
            dot: own.dot, origin: min(own.origin, attempts?.origin ?? own.origin))
    }

    func isSameWrite(as other: TracedVersion) -> Bool {
        write.dot == other.write.dot || (request != nil && request == other.request)
    }
}

/// Plans the repair of one key after several servers have applied the same retried request.
///
/// 1. A client sends x = 1 to server A, which stalls.
/// 2. The client retries at B, and then writes x = 2 there.
/// 3. A applies x = 1. This *stale* version overwrites x = 2, or becomes its sibling.
/// 4. B *reasserts* x = 2: it writes it again, with a version vector that covers A's record.
///
/// A server reasserts only its own writes. A record's `part` is its field name, or empty for the
/// whole object. See the design in `Documentation/Internals/Retries.md`.
struct VersionRepair {
    /// The time limit of `arrivedLate`. After it, clients may rely on the value that they read.
    static let restoreMilliseconds: UInt64 = 600_000

    /// A record to write, and the versions that it is meant to supersede.
    struct Correction {
        let record: Record
        let merge: MergeKind
        let supersedes: Set<Dot>
        let overruledCount: Int
    }

    /// The key's live versions, and those that a duplicated write has superseded.
    let versions: [TracedVersion]
    let generations: ScopeGenerations
    let node: NodeID
    let wall: UInt64

    /// The records to write, in order.
    var corrections: [Correction] {
        let own = versions.filter { $0.held.dot.author.node == node }
        var plans: [(version: TracedVersion, stale: [TracedVersion])] = own.compactMap { version in
            let stale = version.isLive ? staleSiblings(of: version) : displacers(of: version)
            return stale.isEmpty ? nil : (version, stale)
        }
        // Rewriting a whole object supersedes its author's fields, so those are rewritten after it.
        if plans.contains(where: { $0.version.held.record.part.isEmpty }) {
            let planned = Set(plans.flatMap { $0.stale + [$0.version] }.map(\.held.dot))
            plans += own.filter {
                $0.isLive && !$0.held.record.part.isEmpty && !planned.contains($0.held.dot)
            }.map { ($0, []) }
        }
        let wholeFirst =
            plans.filter(\.version.held.record.part.isEmpty)
            + plans.filter { !$0.version.held.record.part.isEmpty }
        return wholeFirst.compactMap { reassert($0.version, over: $0.stale) }
            + own.filter { $0.isLive && $0.held.record.part.isEmpty }.flatMap(tombstones)
    }

    /// Whether `version` is later than the request behind `duplicate`. It normally is if its author
    /// had seen any attempt of that request.
    private func outranks(_ version: TracedVersion, _ copy: TracedVersion) -> Bool {
        if version.isSameWrite(as: copy) { return false }
        // Use the original record's version vector (`context`) if that record is still retained,
        // because a reassertion's vector covers more than the client had seen.
        let seen = (original(of: version) ?? version.held).record.context
        let anchors =
            (copy.attempts?.anchors ?? []) + (copy.reassertion.map { [$0.original.dot] } ?? [])
        let follows = anchors.contains {
            generations.precedes($0, version.write.dot) || seen.covers($0, generations: generations)
        }
        guard follows else { return false }
        // If `version` is itself a late attempt, or another repair found it stale, each write may
        // have seen an attempt of the other. The times of their first attempts then decide.
        let overruled = copy.reassertion?.overruled.first { $0.dot == version.write.dot }
        guard version.isLateAttempt || overruled != nil else { return true }
        let origin = min(version.write.origin, overruled?.origin ?? version.write.origin)
        return (origin, version.write.dot) > (copy.write.origin, copy.write.dot)
    }

    /// Whether `version` was written between a request's first attempt and this recent `attempt`.
    /// Timestamps decide here, because the version's author may have known nothing of the request.
    private func isDelayed(_ attempt: TracedVersion, past version: TracedVersion) -> Bool {
        let applied = attempt.held.record.stamp
        return attempt.isLateAttempt && attempt.reassertion == nil && !version.isLateAttempt
            && attempt.write.origin < version.write.origin && version.write.origin < applied
            && wall <= applied.milliseconds &+ Self.restoreMilliseconds
    }

    private func original(of version: TracedVersion) -> HeldVersion? {
        guard let dot = version.reassertion?.original.dot else { return version.held }
        return versions.first { $0.held.dot == dot }?.held
    }

    private func staleSiblings(of version: TracedVersion) -> [TracedVersion] {
        let record = version.held.record
        return versions.filter { other in
            // A put without a field name only says that the object exists, so two never conflict.
            let isObjectMarker =
                other.held.merge == .fields && other.held.record.part.isEmpty
                && other.held.record.kind == .put && record.kind == .put
            return other.isLive && other.held.merge == version.held.merge && !isObjectMarker
                && other.held.record.part == record.part && outranks(version, other)
        }
    }

    /// The stale retries that superseded a version; empty if anything else did too.
    private func displacers(of version: TracedVersion) -> [TracedVersion] {
        var stale: [TracedVersion] = []
        for other in versions
        where other.held.version.supersedes(version.held.version, generations: generations) {
            if other.isSameWrite(as: version) { return [] }
            if outranks(version, other) || isDelayed(other, past: version) {
                stale.append(other)
                continue
            }
            // Ignore a reassertion that covers `version` only because it superseded a stale retry.
            guard let reassertion = other.reassertion, original(of: other) != nil,
                !reassertion.overruled.contains(where: { $0.dot == version.write.dot })
            else { return [] }
        }
        return stale
    }

    private func reassert(_ version: TracedVersion, over stale: [TracedVersion]) -> Correction? {
        let record = version.held.record
        return correction(
            of: version, kind: record.kind, part: record.part, body: record.body, over: stale)
    }

    /// Deletes the stale fields of an object that was deleted or created again, one by one.
    /// Reasserting the whole object would also supersede other fields by the same author.
    private func tombstones(under whole: TracedVersion) -> [Correction] {
        let fields = versions.filter { $0.isLive && !$0.held.record.part.isEmpty }
        return Dictionary(grouping: fields, by: \.held.record.part)
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .compactMap { part, siblings in
                guard siblings.contains(where: { $0.held.record.kind == .put }),
                    siblings.allSatisfy({ $0.held.merge == whole.held.merge && outranks(whole, $0) }
                    )
                else { return nil }
                return correction(of: whole, kind: .delete, part: part, body: [], over: siblings)
            }
    }

    private func correction(
        of version: TracedVersion, kind: Record.Kind, part: [UInt8], body: [UInt8],
        over stale: [TracedVersion]
    ) -> Correction? {
        // A reassertion can provoke another. `depth` counts that chain, so that it always ends.
        let depth = stale.compactMap(\.reassertion?.depth).max() ?? 0
        guard depth < Reassertion.depthMax else { return nil }
        let reassertion = Reassertion(
            of: version.write, depth: depth + 1,
            overruling: stale.prefix(Reassertion.overruledMax).map(\.write))
        let source = version.held.record
        let isRepeat = part == source.part
        let replaced = (isRepeat ? stale + [version] : stale).map(\.held)
        let dots = Set(replaced.map(\.dot))
        let context = Context(replaced.flatMap { $0.record.context.dots + [$0.dot] })
        let record = Record(
            kind: kind, stamp: source.stamp, key: source.key, part: part,
            context: context.truncated(keeping: dots),
            contentType: isRepeat ? source.contentType : "",
            body: body,
            extensions: (isRepeat ? source.extensions : .none).setting(reassertion.field))
        let copies = versions.filter { $0.isSameWrite(as: version) }.map(\.held.dot)
        return Correction(
            record: record, merge: version.held.merge, supersedes: dots.union(copies),
            overruledCount: stale.count)
    }
}
