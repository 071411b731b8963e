// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Gives other servers some of this node's rights to a bounded counter.
///
/// The counter must not go below zero, so its value is divided among the servers as *rights*: the
/// amount that each may subtract without coordination. Each server writes its own record of the
/// counter, called a cell, and the giver records a transfer there. See the article `CounterFormat`.
struct RightsTransfer {
    private let admission: WriteAdmission
    private let cellWriter: CellWriter
    private let fleet: FleetState
    private let directory: RightsDirectory
    private let root: RootDocument
    private let now: UInt64
    /// Makes the IDs of these transfers differ from those made by a clone of this machine.
    private let nonce: UInt64

    init(_ context: RuleContext, input: RuleInput) {
        admission = WriteAdmission(context)
        cellWriter = CellWriter(missingRecords: input.missingRecords, erasures: context.erasures)
        fleet = context.fleet
        directory = input.rightsDirectory
        root = context.root
        now = input.wallMilliseconds
        // Any fresh random number would do, and `spareGeneration` is one.
        nonce = input.spareGeneration.value
    }

    static func addReads(of request: RightsRequest, at node: NodeID, to reads: inout ReadSet) {
        let counter = KeyName(scope: request.message.scope, key: request.message.key)
        addReads(of: counter, at: node, to: &reads)
        reads.certificates.formUnion([request.receiver, request.sender])
    }

    static func addReads(of counter: KeyName, at node: NodeID, to reads: inout ReadSet) {
        reads.keys.insert(counter)
        WriteAdmission.addReads(of: counter.scope, at: node, to: &reads)
    }

    /// Writes a cell that records the transfer, or counts the request as refused.
    func grant(
        _ request: RightsRequest, with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        let (scope, wanted) = (request.message.scope, request.message.amount)
        let counter = KeyName(scope: scope, key: request.message.key)
        guard let policy = admission.policy(for: scope, in: &work), policy.policy.merge == .counter,
            isAllowed(request, under: policy.policy, in: work)
        else { return work.counts.transfersRefused += 1 }
        let ownNode: NodeID = writer.author.current.node
        let (rights, spendable) = balance(of: counter, at: ownNode, in: work)
        guard spendable > 0 else {
            guard let shift = passingReserve(for: request, of: rights, from: ownNode, in: work)
            else { return work.counts.transfersRefused += 1 }
            return write(
                shift, of: counter, under: policy.id, with: &writer, in: &work,
                followUps: &followUps)
        }
        // A receiver outside the counter's site, such as the centre, gets only what it asks for.
        // The site could not get surplus rights back while it is offline.
        let granted: Int64 =
            directory.spread(in: scope, under: policy.policy).isOutsideSite(request.receiver)
            ? min(wanted, spendable)
            : CounterRights.transferAmount(requested: wanted, of: spendable)
        // If a server has overspent, the debt is deducted from other servers' rights, and can
        // absorb part of a transfer. Send extra, so that the receiver still gains `granted`.
        // Bounded: each term is below 2^53, so the sum fits in an Int64.
        let amount: Int64 = granted + rights.debtCompensation(from: ownNode, to: request.receiver)
        let transfer = CounterCell.Transfer(
            to: CounterCell.Transfer.shortID(of: request.receiver), amount: amount)
        write(
            RightsShift(giving: [transfer]), of: counter, under: policy.id, with: &writer,
            in: &work, followUps: &followUps)
    }

    /// Only another central server gets rights that are set aside, and they stay set aside there.
    private func passingReserve(
        for request: RightsRequest, of rights: CounterRights, from node: NodeID, in work: Workspace
    ) -> RightsShift? {
        let amount: Int64 = min(request.message.amount, rights.of(node, in: .reserved))
        let certificates: [Certificate] = work.certificates(of: request.receiver)
        guard amount > 0, certificates.contains(where: { $0.ticket.isCentral }) else { return nil }
        let reserve: UInt64 = RightsReserve.account(of: request.receiver)
        return RightsShift(
            claiming: rights.drawing(amount, by: node),
            giving: [CounterCell.Transfer(to: reserve, amount: amount)])
    }

    /// Gives rights to the servers of the counter's site, as `RightsSpread.rebalancing` decides.
    func rebalance(
        _ counter: KeyName, with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        guard let policy = admission.policy(for: counter.scope, in: &work) else { return }
        // A transfer that raced the purge would remain as a counter of 0.
        let rule: PurgeRule = work.purgeRule(of: counter.scope, root: root, now: now)
        if rule.mayBeListedSoon(counter: work.liveVersions(counter)) { return }
        let (rights, spendable) = balance(of: counter, at: writer.author.current.node, in: work)
        let transfers = directory.spread(in: counter.scope, under: policy.policy)
            .rebalancing(spendable, of: rights, key: counter.key)
        if transfers.isEmpty { return }
        write(
            RightsShift(giving: transfers), of: counter, under: policy.id, with: &writer,
            in: &work, followUps: &followUps)
    }

    /// Whether the policy lets both the receiver and the peer that delivered the request write the
    /// counter. This server may lack the certificate of a receiver at another site. An unknown
    /// receiver gets rights only if the scope spans sites and every server in the scope may write.
    private func isAllowed(
        _ request: RightsRequest, under policy: NamespacePolicy, in work: Workspace
    ) -> Bool {
        let isReceiverKnown: Bool = !work.certificates(of: request.receiver).isEmpty
        if case .site = request.message.scope.audience, !isReceiverKnown { return false }
        let mayAllWrite: Bool =
            policy.writers == .any || (policy.writers == .site && policy.audience != .all)
        guard isReceiverKnown || mayAllWrite else { return false }
        let nodes: [NodeID] = [request.sender] + (isReceiverKnown ? [request.receiver] : [])
        return nodes.allSatisfy {
            policy.admits(
                work.certificates(of: $0).map(fleet.withCurrentGroups), to: request.message.scope)
        }
    }

    private func balance(
        of counter: KeyName, at node: NodeID, in work: Workspace
    ) -> (rights: CounterRights, spendable: Int64) {
        let live: [RecordVersion] = work.liveVersions(counter)
        let rights = CounterRights(
            live.cellsByNode, succession: directory.succession(in: counter.scope))
        return (rights, min(rights.of(node), live.counterValue))
    }

    private func write(
        _ shift: RightsShift, of counter: KeyName, under policy: PolicyID,
        with writer: inout LogWriter, in work: inout Workspace, followUps: inout FollowUps
    ) {
        let scope: Scope = counter.scope
        writer.avoidSupersedingLostRecords(of: scope, in: &work)
        let rule: PurgeRule = writer.avoidExtendingFrozenCells(
            [counter.key], of: scope, in: &work)
        guard !rule.hasExpired(counter: work.liveVersions(counter)) else {
            return work.counts.transfersRefused += 1
        }
        // Cells are ordered by their number of increments, so a transfer adds an increment of zero.
        var seed = WireWriter(reserving: 8)
        seed.u64(nonce)
        let zeroIncrement = Increment(
            id: Increment.id(of: seed.bytes, at: work.counts.rightsTransfers), amount: 0)
        let next: CounterCell = cellWriter.nextCell(
            of: counter, adding: zeroIncrement, succession: directory.succession(in: scope),
            under: rule, by: writer.author.current, in: work)
        // Peers refuse a cell that is over its limits, which would block this log for good.
        guard let cell = shift.applied(to: next), cell.isValid else {
            return work.counts.transfersRefused += 1
        }
        let spareBytes: Int = 64
        let bytes: Int =
            cell.record(counter.key, stamp: writer.author.stamp).encoded.count + spareBytes
        writer.reserve(records: 1, bytes: bytes, of: scope, under: policy, in: &work)
        let dot: Dot = writer.nextDot(
            of: scope, under: policy, merge: .counter, in: &work, followUps: &followUps)
        cellWriter.append(
            cell, of: counter, at: dot, with: &writer, in: &work, followUps: &followUps)
        work.counts.rightsTransfers += 1
    }
}
