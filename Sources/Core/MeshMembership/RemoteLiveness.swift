// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Decides whether members of other sites are reachable, without probing them.
///
/// This node has first-hand evidence of a member (the *subject*) if it is linked to it, or to a
/// *reporter*: a server of another site that has forwarded the subject's signed liveness statement,
/// its `Presence`. Usually only one server of a site has WAN links. It therefore tells the others
/// in a signed `Vouch`, such as "I reach central server C".
struct RemoteLiveness: Sendable {
    struct Verdict {
        var reachableVia: [NodeID]
        var areAllPathsSilent: Bool
        /// The state to enter; nil to keep the current one.
        var state: Member.State?
        /// A new vouch of this node, if its first-hand evidence has changed.
        var vouch: Vouch?
        /// Whether `vouch` is the first one since this node had no first-hand evidence.
        var isNewlyReachable: Bool = false
    }

    enum Reception: Equatable {
        case accepted
        /// An earlier process of this node signed the vouch, and this one has not superseded it.
        case fromEarlierProcess
        /// This node signed the vouch, which is either its current one or superseded.
        case ignored
        /// These nodes must be admitted first.
        case needsCertificates([NodeID])
        /// The vouch is not newer than the known one. If its signer sent it, the signer may have
        /// lost its version counter, and is sent the known vouch as the `correction`.
        case stale(correction: Vouch?)
        case rejected(MembershipEvent)
    }

    private let key: SigningKey
    private let mesh: MeshID
    private let signersMax: Int
    private var reportersBySubject: [NodeID: Set<NodeID>] = [:]
    private var subjectsByReporter: [NodeID: Set<NodeID>] = [:]
    /// The linked members of other sites that leave a ping unanswered.
    private var silent: Set<NodeID> = []
    /// The newest vouches of neighbours, by subject and then by signer.
    private var received: [NodeID: [NodeID: Vouch]] = [:]
    /// This node's newest vouch for each subject.
    private var issued: [NodeID: Vouch] = [:]
    private var counter: UInt64 = 0

    init(key: SigningKey, mesh: MeshID, tuning: MembershipTuning) {
        (self.key, self.mesh, signersMax) = (key, mesh, tuning.vouchers)
    }

    mutating func remove(_ node: NodeID) {
        (reportersBySubject[node], received[node], issued[node]) = (nil, nil, nil)
        silent.remove(node)
    }

    /// Makes `sender` a reporter if it is linked and forwards the alive presence of a third node,
    /// and neither is of this site. The presence need not be new.
    mutating func recordReport(_ presence: Presence, from sender: NodeID, table: MemberTable) {
        guard presence.status == .alive, sender != presence.node, !table.isSameSite(presence.node),
            let reporter = table[sender], reporter.isLinked, !table.isSameSite(reporter)
        else { return }
        reportersBySubject[presence.node, default: []].insert(sender)
        subjectsByReporter[sender, default: []].insert(presence.node)
    }

    mutating func retractReport(of subject: NodeID, by reporter: NodeID) {
        reportersBySubject[subject]?.remove(reporter)
        subjectsByReporter[reporter]?.remove(subject)
    }

    /// Retracts all reports of a node.
    ///
    /// - Returns: their subjects, sorted.
    mutating func removeReporter(_ reporter: NodeID) -> [NodeID] {
        let subjects: [NodeID] = subjects(reportedBy: reporter)
        for subject in subjects { reportersBySubject[subject]?.remove(reporter) }
        subjectsByReporter[reporter] = nil
        return subjects
    }

    /// - Returns: whether this is a change.
    @discardableResult mutating func setSilent(_ node: NodeID, _ isSilent: Bool) -> Bool {
        isSilent ? silent.insert(node).inserted : silent.remove(node) != nil
    }

    func reporters(of subject: NodeID) -> Set<NodeID> { reportersBySubject[subject] ?? [] }

    func subjects(reportedBy reporter: NodeID) -> [NodeID] {
        (subjectsByReporter[reporter] ?? []).sorted()
    }

    /// Whether this site's knowledge of a member may be forwarded. It may not if only a third
    /// site supplied it.
    func mayForwardPresence(_ member: Member, table: MemberTable, isCentreSharded: Bool) -> Bool {
        table.isSameSite(member) || member.isLinked || !validVouches(member.node, table).isEmpty
            || reporters(of: member.node).contains { table[$0]?.site == member.site }
            // Everyone forwards a central server's departure, as its sites go to another shard.
            || (isCentreSharded && member.isCentral && member.presence?.status == .left)
    }

    private func firstHandStatus(of member: Member) -> Vouch.Status {
        if member.isLinked { return silent.contains(member.node) ? .silent : .reachable }
        let reporters: Set<NodeID> = reporters(of: member.node)
        if reporters.isEmpty { return .unreachable }
        return reporters.isSubset(of: silent) ? .silent : .reachable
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
        } else if received[vouch.subject]?.count ?? 0 >= signersMax {
            return .rejected(.rumourOverLimit)
        }
        guard vouch.isAuthentic(in: mesh) else { return .rejected(.vouchForged) }
        received[vouch.subject, default: [:]][vouch.node] = vouch
        return .accepted
    }

    private func classifyOwn(_ vouch: Vouch, incarnation: UInt64) -> Reception {
        if let current = issued[vouch.subject], current.version > vouch.version || current == vouch
        {
            return .ignored
        }
        guard vouch.version.incarnation >= incarnation else { return .ignored }
        return vouch.isAuthentic(in: mesh) ? .fromEarlierProcess : .rejected(.vouchForged)
    }

    /// Treats an earlier process's vouch as this one's, so that `review` retracts it if it is
    /// no longer true.
    mutating func adoptOwn(_ vouch: Vouch) {
        counter = max(counter, vouch.version.counter)
        issued[vouch.subject] = vouch
    }

    /// Makes `review` sign this node's vouches again, under higher versions.
    ///
    /// - Returns: their subjects, sorted.
    mutating func removeOwnVouches() -> [NodeID] {
        defer { issued = [:] }
        return issued.keys.sorted()
    }

    func subjects(vouchedBy signer: NodeID) -> [NodeID] {
        received.compactMap { $0.value[signer] == nil ? nil : $0.key }.sorted()
    }

    /// This node's newest vouch for a subject, and then those of its neighbours in order.
    func vouches(for subject: NodeID) -> [Vouch] {
        let others: [Vouch] = (received[subject] ?? [:]).values.sorted { $0.node < $1.node }
        return [issued[subject]].compactMap(\.self) + others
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

    /// Weighs the evidence for a member of another site.
    ///
    /// - Parameter incarnation: the incarnation number of this node.
    mutating func review(_ member: Member, incarnation: UInt64, table: MemberTable) -> Verdict {
        let status: Vouch.Status = firstHandStatus(of: member)
        let vouches: [Vouch] = validVouches(member.node, table)
        var verdict = Verdict(
            reachableVia: (reporters(of: member.node) + vouches.map(\.node)).sorted(),
            areAllPathsSilent: status != .reachable && !vouches.contains { $0.status == .reachable }
        )
        let previous: Vouch.Status = issued[member.node]?.status ?? .unreachable
        if status != previous, member.presence != nil {
            counter = counter == .max ? .max : counter + 1
            verdict.vouch = Vouch(
                key: key, mesh: mesh, version: .init(incarnation: incarnation, counter: counter),
                subject: member.node, status)
            verdict.isNewlyReachable = previous == .unreachable
            issued[member.node] = verdict.vouch
        }
        guard member.claimsAlive else { return verdict }
        let isReachable: Bool = status != .unreachable || !vouches.isEmpty
        if isReachable, member.state != .left { verdict.state = .alive }
        if !isReachable, member.state == .alive { verdict.state = .away }
        return verdict
    }
}
