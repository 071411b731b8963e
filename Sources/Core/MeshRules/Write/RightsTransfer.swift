// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Gives a neighbour some of this node's rights to a bounded counter.
///
/// See "A floor" in the article `CounterFormat`.
struct RightsTransfer {
    private let admission: WriteAdmission
    private let cells: CellWriter
    private let fleet: FleetState
    private let succession: RightsSuccession
    /// A random number that tells these transfers from those of another machine with the same key.
    private let nonce: UInt64

    init(_ context: RuleContext, input: RuleInput) {
        admission = WriteAdmission(context)
        cells = CellWriter(missing: input.missing, erasures: context.erasures)
        fleet = context.fleet
        succession = input.succession
        nonce = input.spareLife.value
    }

    /// Adds what `grant` reads.
    static func addNeeds(of request: RightsWish, at node: NodeID, to needs: inout Needs) {
        let scope: Scope = request.message.scope
        needs.keys.insert(KeyName(scope: scope, key: request.message.key))
        if let name = BuiltIn.policyKey(of: scope.namespace) { needs.keys.insert(name) }
        needs.certificates.insert(request.receiver)
        needs.families.insert(FamilyName(scope: scope, node: node))
    }

    /// Writes a cell that records the transfer, or counts the request as refused.
    func grant(
        _ request: RightsWish, with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        let scope: Scope = request.message.scope
        let counter = KeyName(scope: scope, key: request.message.key)
        guard let policy = admission.policy(for: scope, in: &work), policy.policy.merge == .counter,
            policy.policy.admits(
                work.certificates(of: request.receiver).map(fleet.current), to: scope)
        else { return work.counts.transfersRefused += 1 }
        writer.avoidSupersedingLostRecords(of: scope, in: &work)
        guard let cell = cell(granting: request, of: counter, by: writer.author.current, in: work)
        else { return work.counts.transfersRefused += 1 }
        let bytes: Int = work.live(counter).reduce(256) { $0 + $1.record.body.count }
        writer.reserve(records: 1, bytes: bytes, of: scope, under: policy.id, in: &work)
        let dot: Dot = writer.nextDot(
            of: scope, under: policy.id, merge: .counter, in: &work, followUps: &followUps)
        cells.append(cell, of: counter, at: dot, with: &writer, in: &work, followUps: &followUps)
        work.counts.transferred += 1
    }

    /// Returns nil if the author has no rights to give, or its cell cannot list another transfer.
    private func cell(
        granting request: RightsWish, of counter: KeyName, by author: Author, in work: Workspace
    ) -> CounterCell? {
        let rights: Int64 = CounterLimits(author: author, succession: succession)
            .spendable(of: work.live(counter))
        let amount: Int64 = CounterRights.gift(wanted: request.message.amount, of: rights)
        guard amount > 0 else { return nil }
        var seed = WireWriter(reserving: 8)
        seed.u64(nonce)
        let marker = Increment(
            name: Increment.name(of: seed.bytes, at: work.counts.transferred), amount: 0)
        let transfer = CounterCell.Transfer(
            to: CounterCell.Transfer.name(of: request.receiver), amount: amount)
        let cell: CounterCell = cells.next(
            of: counter, adding: marker, transfer: transfer, by: author, in: work)
        // Peers refuse a cell that is over its limits, which would block this log for good.
        return cell.isValid ? cell : nil
    }
}
