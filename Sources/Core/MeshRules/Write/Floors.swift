// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Counters that do not fall below nothing: the article `CounterFormat`, "A floor".
extension RecordTransaction {
    /// Judges whether this server may take what an increment takes.
    ///
    /// - Parameter plan: what the request did to the counter before.
    func checkFloor(
        _ increment: Increment, _ plan: KeyPlan, key: RecordKey, in scope: Scope
    ) throws(WriteRefusal) {
        if increment.amount >= 0 { return }
        let versions = live(key, in: scope)
        let value = counterValue(of: versions)
        let rights = CounterRights(cells(versions), succession: input.succession)
        let own = sellable(rights, value)
        // Bounded: both are below 2^53.
        let wanted = -increment.amount - plan.added.amount
        guard own < wanted else { return }
        let name = CounterCell.Transfer.name(of: context.node)
        let lacking = min(wanted - own, CounterSpecification.amountMax)
        // Where all together have too little, nobody is asked for what others can still sell.
        let holders = value < wanted ? [] : rights.holders.filter { $0.name != name }
        throw .floor(
            FloorShortage(
                lacking: RightsMessage(scope, key, amount: lacking), value: value, own: own,
                holders: holders))
    }

    /// What this server may take: its rights, and no more than is left as far as it knows, since
    /// others may have taken some without a floor.
    private func sellable(_ rights: CounterRights, _ value: Int64) -> Int64 {
        max(0, min(rights.of(context.node), value))
    }

    func add(_ wish: RightsWish, to needs: inout Needs) {
        let scope = wish.message.scope
        needs.keys.insert(KeyName(scope: scope, key: wish.message.key))
        if let name = BuiltIn.policyKey(of: scope.namespace) { needs.keys.insert(name) }
        needs.certificates.insert(wish.receiver)
        needs.families.insert(FamilyName(scope: scope, node: context.node))
    }

    /// Gives a neighbour some of what this server may take, by a record; nothing where it has none.
    mutating func transfer(_ wish: RightsWish) {
        let (scope, key) = (wish.message.scope, wish.message.key)
        let part = RequestPart(scope: scope, writes: [], start: 0, count: 0, naming: nil)
        guard let policy = try? admit(part), policy.policy.merge == .counter,
            policy.policy.admits(
                work.certificates(of: wish.receiver).map(context.fleet.current), to: scope)
        else {
            return conclusion.counts.transfersRefused += 1
        }
        if hasLostOwn(in: scope) { beginLife() }
        let versions = live(key, in: scope)
        let rights = sellable(
            CounterRights(cells(versions), succession: input.succession), counterValue(of: versions)
        )
        let amount = CounterRights.gift(wanted: wish.message.amount, of: rights)
        guard amount > 0 else { return conclusion.counts.transfersRefused += 1 }
        // It adds nothing. Its name tells it from what another machine of this node's key did.
        var chance = WireWriter(reserving: 8)
        chance.u64(input.spareLife.value)
        let mark = Increment(
            name: Increment.name(of: chance.bytes, at: conclusion.counts.transferred), amount: 0)
        let receiver = CounterCell.Transfer.name(of: wish.receiver)
        let cell = grownCell(
            of: versions, by: mark, for: .init(to: receiver, amount: amount), in: life,
            scope: scope)
        // One that peers refuse, since it has no room for more, would block this log for good.
        guard cell.isValid else {
            return conclusion.counts.transfersRefused += 1
        }
        makeRoom(
            in: scope, policy.id, records: 1,
            bytes: versions.reduce(256) { $0 + $1.record.body.count })
        let place = nextPlace(in: scope, policy.id, .counter)
        append(cell, of: key, at: place, to: scope)
        conclusion.counts.transferred += 1
    }
}
