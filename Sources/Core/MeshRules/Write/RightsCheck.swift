// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Decides whether this node has the *rights* that an increment spends or moves: the part of the
/// counter's value that only this node may subtract. See the article `CounterFormat`.
struct RightsCheck {
    let author: Author
    let succession: RightsSuccession
    let spread: RightsSpread

    /// Throws if a write, together with the request's earlier ones, exceeds this node's rights. If
    /// the write names a holder, this plans the move in `planned`.
    func check(
        _ write: Write, of counter: KeyName, view: CounterView, planned: inout PlannedKey
    ) throws(WriteRefusal) {
        guard case .increment(let amount, let hasFloor) = write.effect else { return }
        // A move is planned against the stored cells, which another write would outdate.
        guard planned.added.count == 0 || (write.move == nil && planned.shift == nil) else {
            throw .limit("a batch that names a holder for '\(write.key)' can write it only once")
        }
        if let move = write.move {
            planned.shift = try shift(for: move, adding: amount, to: counter, view: view)
            planned.cellBytes += CounterCell.Transfer.bytesMax
        } else if hasFloor, amount < 0 {
            // Bounded: both amounts are below 2^53 in magnitude, so the result fits in 64 bits.
            let wanted: Int64 = -amount - planned.added.amount
            let pool: RightsPool = succession.usesReserves ? .all : .unreserved
            _ = try take(wanted, from: pool, of: counter, view: view)
        }
    }

    /// Throws if a write needs rights that an expired counter had before the request.
    static func checkExpired(
        _ write: Write, of counter: KeyName, planned: PlannedKey
    ) throws(WriteRefusal) {
        guard case .increment(let amount, let hasFloor) = write.effect else { return }
        // Bounded: both amounts are below 2^53 in magnitude, so the result fits in 64 bits.
        let spent: Int64 = hasFloor && amount < 0 ? -amount - planned.added.amount : 0
        let wanted: Int64 = amount == 0 ? 1 : min(spent, CounterSpecification.amountMax)
        guard wanted > 0 else { return }
        var shortage = FloorShortage(
            missingRights: RightsMessage(counter.scope, counter.key, amount: wanted), value: 0,
            ownRights: 0, holders: [])
        shortage.remark = ", because it has not changed for its retention period"
        throw .floor(shortage)
    }

    private func shift(
        for move: RightsMove, adding added: Int64, to counter: KeyName, view: CounterView
    ) throws(WriteRefusal) -> RightsShift {
        var amount: Int64 = added
        if added == 0 {
            // A move of everything must not create a counter whose key was mistyped.
            let wanted: Int64? = move.amount ?? (view.cells.isEmpty ? 1 : nil)
            let pool: RightsPool = move.holder == .central ? .unreserved : .reserved
            amount = try take(wanted, from: pool, of: counter, view: view)
        }
        let shift: RightsShift
        switch move.holder {
        case .central:
            let reserve: UInt64 = RightsReserve.account(of: author.node)
            shift = RightsShift(giving: [CounterCell.Transfer(to: reserve, amount: amount)])
        case .site:
            let rights = CounterRights(view.cells, succession: succession)
            shift = RightsShift(
                claiming: rights.drawing(amount - added, by: author.node),
                giving: spread.transfers(of: amount, key: counter.key))
        }
        let trial: CounterCell = .incremented(
            by: Increment(id: 0, amount: 0), of: author, liveCells: view.active.cellsWithAuthors)
        guard shift.applied(to: trial) != nil else {
            throw .counterFull("'\(counter.key)' cannot record another transfer of rights")
        }
        return shift
    }

    /// Returns `wanted`, or the size of the pool for nil, if this node holds that much of the pool.
    private func take(
        _ wanted: Int64?, from pool: RightsPool, of counter: KeyName, view: CounterView
    ) throws(WriteRefusal) -> Int64 {
        let rights = CounterRights(view.cells, succession: succession)
        let reserved: Int64 = rights.reservedAmount
        // Bounded: both amounts are below 2^53 in magnitude, so the difference fits in 64 bits.
        let (size, remark): (Int64, String) =
            switch pool {
            case .all: (view.value, "")
            case .reserved: (reserved, " of what was set aside for the centre")
            case .unreserved:
                (view.value - reserved, ", besides \(reserved) set aside for the centre")
            }
        let wanted: Int64 = wanted ?? max(0, size)
        // The size caps the rights, because other nodes may have subtracted without a floor.
        let available: Int64 = max(0, min(rights.of(author.node, in: pool), size))
        guard available < wanted else { return wanted }
        let ownID: UInt64 = CounterCell.Transfer.shortID(of: author.node)
        let lacking: Int64 = min(wanted - available, CounterSpecification.amountMax)
        // If the whole pool is too small, the write fails anyway, so no peer is asked for rights.
        let holders: [CounterRights.Holder] =
            size < wanted ? [] : rights.holders(in: pool).filter { $0.shortID != ownID }
        var shortage = FloorShortage(
            missingRights: RightsMessage(counter.scope, counter.key, amount: lacking),
            value: size, ownRights: available, holders: holders)
        if reserved > 0 || pool == .reserved { shortage.remark = remark }
        throw .floor(shortage)
    }
}
