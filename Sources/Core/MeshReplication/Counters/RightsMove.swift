// SPDX-License-Identifier: Apache-2.0

/// A client's wish that the centre or the counter's site hold the rights of an increment.
package struct RightsMove: Hashable, Sendable {
    package enum Holder: String, Sendable {
        case central
        case site
    }

    package let holder: Holder
    /// How many rights an increment of 0 moves; nil for all that the other side has.
    package let amount: Int64?

    package init(to holder: Holder, amount: Int64? = nil) {
        self.holder = holder
        self.amount = amount
    }
}

/// The rights that one new cell takes from reserves and gives away.
package struct RightsShift: Sendable {
    private let claims: [CounterRights.Holder]
    private let transfers: [CounterCell.Transfer]

    package init(claiming claims: [CounterRights.Holder] = [], giving: [CounterCell.Transfer]) {
        self.claims = claims
        transfers = giving.filter { $0.amount > 0 }
    }

    /// Changes a result of `CounterCell.incremented`. Returns nil if the transfers do not fit.
    package func applied(to cell: CounterCell) -> CounterCell? {
        guard let generation = cell.entries.last?.generation else { return nil }
        var cell: CounterCell = cell
        cell.claim(claims, in: generation)
        return transfers.isEmpty ? cell : cell.giving(transfers)
    }
}
