// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// When rot was met here, and what was done about it.
struct DamageWatch {
    private var damage: (met: Int, seen: Instant)?
    private var rewritten: Instant?

    /// When rot was met last, as far as this process has seen.
    mutating func last(_ holdings: Holdings, now: Instant) -> Instant {
        if let damage, damage.met == holdings.damageMet { return damage.seen }
        damage = (holdings.damageMet, now)
        return now
    }

    mutating func isRewriteDue(every interval: Duration, now: Instant) -> Bool {
        if let rewritten, now.since(rewritten) < interval { return false }
        rewritten = now
        return true
    }
}

extension Engine {
    /// Has written anew what lives here without a proof, where none of the linked servers has one;
    /// but nothing that an absent server may yet prove, or have replaced. Central servers may have
    /// written anywhere.
    ///
    /// - Returns: whether something has rotted here that others may still have.
    mutating func mendDamage(_ holdings: Holdings, _ now: Instant) -> Bool {
        guard holdings.damaged > 0 else { return false }
        guard isInStep(since: damage.last(holdings, now: now)) else { return true }
        let absent = membership.members.filter { [.suspect, .away].contains($0.state) }
        if !absent.contains(where: \.isCentral),
            damage.isRewriteDue(every: tuning.rewriteInterval, now: now)
        {
            emit(.rewriteUnproven(exceptOf: Set(absent.map(\.site))))
        }
        return false
    }

    /// Whether all linked servers were proven to hold the same as this one after a moment.
    private func isInStep(since moment: Instant) -> Bool {
        !links.isEmpty
            && links.values.allSatisfy { link in
                exchanges[link.node]?.inStep.map { $0 > moment } ?? false
            }
    }
}
