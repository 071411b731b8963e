// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Decides whether members of other sites are reachable, without probing them.
///
/// Suppose that A and B are *neighbours* (servers of the same site), and C is at another site. A
/// has *first-hand* evidence of C, the *subject*, in two cases:
/// - A is linked to C.
/// - A is linked to a *reporter*: a server of another site that has forwarded C's signed status,
///   called a `Presence`.
///
/// Usually only one server of a site has WAN links, so B has no evidence of its own. A
/// therefore sends B a signed `Vouch` that says "I can reach C". Its `node` is the signer, A.
struct RemoteLiveness: Sendable {
    struct Verdict {
        var reachableVia: [NodeID]
        var areAllPathsSilent: Bool
        /// The state to enter; nil to keep the current one.
        var state: Member.State?
        /// A new vouch of this node, if its first-hand evidence has changed.
        var vouch: Vouch?
        /// Whether `vouch` announces a member that this node previously could not reach.
        var isNewlyReachable: Bool = false
    }

    enum Reception: Equatable {
        case accepted
        /// This node signed the vouch before a restart, and has issued no newer vouch since.
        case fromEarlierProcess
        /// This node signed the vouch, which is either current or already superseded.
        case ignored
        /// These nodes must be admitted first.
        case needsCertificates([NodeID])
        /// The received vouch is not newer than the stored vouch. A signer that sends a stale vouch
        /// may have lost its version counter, so the stored vouch is sent back as `correction`.
        case stale(correction: Vouch?)
        case rejected(MembershipEvent)
    }

    private let key: SigningKey
    private let mesh: MeshID
    private let signersMax: Int
    private var reportersBySubject: [NodeID: Set<NodeID>] = [:]
    private var subjectsByReporter: [NodeID: Set<NodeID>] = [:]
    /// The linked members of other sites that leave a ping unanswered.
    private var silentPeers: Set<NodeID> = []
    /// The newest vouches of neighbours, by subject and then by signer.
    private var received: [NodeID: [NodeID: Vouch]] = [:]
    /// This node's newest vouch for each subject.
    private var ownVouches: [NodeID: Vouch] = [:]
    private var vouchCounter: UInt64 = 0

    init(key: SigningKey, mesh: MeshID, tuning: MembershipTuning) {
        (self.key, self.mesh, signersMax) = (key, mesh, tuning.vouchers)
    }

    mutating func remove(_ node: NodeID) {
        (reportersBySubject[node], received[node], ownVouches[node]) = (nil, nil, nil)
        silentPeers.remove(node)
    }

    /// Records that `sender` can reach the node whose `alive` presence it forwarded, even if the
    /// presence is old. Both nodes must be outside this site, and `sender` must be linked. A shop
    /// reports only its own members, or two shops would keep a failed centre alive for each other.
    mutating func recordReport(_ presence: Presence, from sender: NodeID, table: MemberTable) {
        guard presence.status == .alive, sender != presence.node, !table.isSameSite(presence.node),
            let reporter = table[sender], reporter.isLinked, !table.isSameSite(reporter),
            reporter.isCentral || reporter.site == table[presence.node]?.site
        else { return }
        reportersBySubject[presence.node, default: []].insert(sender)
        subjectsByReporter[sender, default: []].insert(presence.node)
    }

    mutating func retractReport(of subject: NodeID, by reporter: NodeID) {
        reportersBySubject[subject]?.remove(reporter)
        subjectsByReporter[reporter]?.remove(subject)
    }

    /// Retracts all reports by `reporter`, and returns their subjects, sorted.
    mutating func removeReporter(_ reporter: NodeID) -> [NodeID] {
        let subjects: [NodeID] = subjects(reportedBy: reporter)
        for subject in subjects { reportersBySubject[subject]?.remove(reporter) }
        subjectsByReporter[reporter] = nil
        return subjects
    }

    /// - Returns: whether this is a change.
    @discardableResult mutating func setSilent(_ node: NodeID, _ isSilent: Bool) -> Bool {
        isSilent ? silentPeers.insert(node).inserted : silentPeers.remove(node) != nil
    }

    func reporters(of subject: NodeID) -> Set<NodeID> { reportersBySubject[subject] ?? [] }

    func subjects(reportedBy reporter: NodeID) -> [NodeID] {
        (subjectsByReporter[reporter] ?? []).sorted()
    }

    /// Whether this node may forward the presence of `member`. Hearsay is not forwarded: site X
    /// does not pass on a presence from site Z that only site Y has supplied.
    func mayForwardPresence(_ member: Member, table: MemberTable, isCentreSharded: Bool) -> Bool {
        table.isSameSite(member) || member.isLinked || !validVouches(member.node, table).isEmpty
            || reporters(of: member.node).contains { table[$0]?.site == member.site }
            // When a central server leaves, its sites move to another shard. Always forward that.
            || (isCentreSharded && member.isCentral && member.presence?.status == .left)
    }

    private func firstHandStatus(of member: Member) -> Vouch.Status {
        if member.isLinked { return silentPeers.contains(member.node) ? .silent : .reachable }
        let reporters: Set<NodeID> = reporters(of: member.node)
        if reporters.isEmpty { return .unreachable }
        return reporters.isSubset(of: silentPeers) ? .silent : .reachable
    }

    /// - Parameter incarnation: the incarnation number of this node.
    mutating func receive(
        _ vouch: Vouch, from sender: NodeID, incarnation: UInt64, table: MemberTable
    ) -> Reception {
        guard vouch.subject != table.own, table.isSameSite(sender), !table.isSameSite(vouch.subject)
        else { return .rejected(.rumourUnknown) }
        let unknown = [vouch.subject, vouch.node].filter { table[$0] == nil && $0 != table.own }
        guard unknown.isEmpty else { return .needsCertificates(unknown) }
        if vouch.node == table.own { return classifyOwn(vouch, incarnation: incarnation) }
        guard table.isSameSite(vouch.node) else { return .rejected(.rumourUnknown) }
        if let stored = received[vouch.subject]?[vouch.node] {
            guard stored.version < vouch.version else {
                return .stale(correction: sender == vouch.node && stored != vouch ? stored : nil)
            }
        } else if (received[vouch.subject]?.count ?? 0) >= signersMax {
            return .rejected(.rumourOverLimit)
        }
        guard vouch.isAuthentic(in: mesh) else { return .rejected(.vouchForged) }
        received[vouch.subject, default: [:]][vouch.node] = vouch
        return .accepted
    }

    private func classifyOwn(_ vouch: Vouch, incarnation: UInt64) -> Reception {
        if let current = ownVouches[vouch.subject],
            current.version > vouch.version || current == vouch
        {
            return .ignored
        }
        guard vouch.version.incarnation >= incarnation else { return .ignored }
        return vouch.isAuthentic(in: mesh) ? .fromEarlierProcess : .rejected(.vouchForged)
    }

    /// Takes over a vouch that this node signed before a restart, so that `review` retracts the
    /// vouch if it is no longer true.
    mutating func adoptOwn(_ vouch: Vouch) {
        vouchCounter = max(vouchCounter, vouch.version.counter)
        ownVouches[vouch.subject] = vouch
    }

    /// Makes `review` sign this node's vouches again, under higher versions.
    ///
    /// - Returns: their subjects, sorted.
    mutating func removeOwnVouches() -> [NodeID] { exchange(&ownVouches, with: [:]).keys.sorted() }

    func subjects(vouchedBy signer: NodeID) -> [NodeID] {
        received.compactMap { $0.value[signer] == nil ? nil : $0.key }.sorted()
    }

    /// The newest vouches for `subject`. This node's vouch is first, and the rest sort by signer.
    func vouches(for subject: NodeID) -> [Vouch] {
        let others: [Vouch] = (received[subject] ?? [:]).values.sorted { $0.node < $1.node }
        return [ownVouches[subject]].compactMap(\.self) + others
    }

    /// Whether a neighbour has paths to central servers, but reports an unanswered ping on each.
    func isCentreSilent(accordingTo signer: NodeID, table: MemberTable) -> Bool {
        let statuses: [Vouch.Status] = received.values.compactMap { $0[signer] }
            .filter { table[$0.subject]?.isCentral == true && isValid($0, table) }.map(\.status)
        return statuses.contains(.silent) && !statuses.contains(.reachable)
    }

    private func validVouches(_ subject: NodeID, _ table: MemberTable) -> [Vouch] {
        received[subject]?.values.filter { isValid($0, table) } ?? []
    }

    /// A vouch expires when its signer fails or restarts.
    private func isValid(_ vouch: Vouch, _ table: MemberTable) -> Bool {
        guard vouch.status != .unreachable, let signer = table[vouch.node] else { return false }
        return table.isSameSite(signer) && signer.isActive
            && vouch.version.incarnation >= signer.version.incarnation
    }

    /// Weighs the evidence for a member of another site. `incarnation` is that of this node.
    mutating func review(_ member: Member, incarnation: UInt64, table: MemberTable) -> Verdict {
        let status: Vouch.Status = firstHandStatus(of: member)
        let vouches: [Vouch] = validVouches(member.node, table)
        var verdict = Verdict(
            reachableVia: (reporters(of: member.node) + vouches.map(\.node)).sorted(),
            areAllPathsSilent: status != .reachable && !vouches.contains { $0.status == .reachable }
        )
        let previous: Vouch.Status = ownVouches[member.node]?.status ?? .unreachable
        if status != previous, member.presence != nil {
            vouchCounter = vouchCounter == .max ? .max : vouchCounter + 1
            verdict.vouch = Vouch(
                key: key, mesh: mesh,
                version: .init(incarnation: incarnation, counter: vouchCounter),
                subject: member.node, status)
            verdict.isNewlyReachable = previous == .unreachable
            ownVouches[member.node] = verdict.vouch
        }
        guard member.claimsAlive else { return verdict }
        let isReachable: Bool = status != .unreachable || !vouches.isEmpty
        if isReachable, member.state != .left { verdict.state = .alive }
        if !isReachable, member.state == .alive { verdict.state = .away }
        return verdict
    }
}
