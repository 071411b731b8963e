// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// Makes a guest pay, in points, for the part of a write's cost that only planning reveals.
///
/// The store refuses a write that costs more than was paid, and names the cost. The write is then
/// paid for and submitted again. Concurrent requests therefore cannot overdraw an allowance.
package struct GuestPayer: Sendable {
    typealias Submit = @Sendable (WriteRequest, @escaping WriteCoordinator.Reply) -> Void
    /// Raises the payment from `paid` to `points`; returns false if an allowance is used up.
    package typealias Spend = @Sendable (_ points: Int, _ paid: Int) -> Bool

    /// This is nil for other clients.
    package static let current: TaskLocal<GuestPayer?> = TaskLocal(wrappedValue: nil)

    package static let recordsPerPoint: Int = 32
    package static let pointsPerWrite: Int = 10
    package static let bytesPerPoint: Int = 256
    private static let mergedBytesPerPoint: Int = 1024

    private let spend: Spend
    /// Charges for work that is done already.
    private let charge: @Sendable (_ points: Int) -> Void

    package init(spend: @escaping Spend, charge: @escaping @Sendable (_ points: Int) -> Void) {
        self.spend = spend
        self.charge = charge
    }

    /// Submits a request at the expense of the current guest, if there is one.
    static func write(
        _ request: WriteRequest, through submit: @escaping Submit,
        reply: @escaping WriteCoordinator.Reply
    ) {
        guard let payer = current.get() else { return submit(request, reply) }
        payer.attempt(request, paid: 0, through: submit, reply: reply)
    }

    private func attempt(
        _ request: WriteRequest, paid: Int, through submit: @escaping Submit,
        reply: @escaping WriteCoordinator.Reply
    ) {
        var priced: WriteRequest = request
        priced.isPaid = { Self.points(for: $0) <= paid }
        submit(priced) { (result: Result<[Receipt], StoreError>) in
            guard case .failure(.refused(.unpaid(let cost))) = result else { return reply(result) }
            let points: Int = Self.points(for: cost)
            guard spend(points, paid) else {
                charge(Self.points(for: cost.ofPlanning))
                return reply(result)
            }
            attempt(request, paid: points, through: submit, reply: reply)
        }
    }

    private static func points(for cost: WriteCost) -> Int {
        let merging: Int = cost.mergedBytes / mergedBytesPerPoint
        let writing: Int = cost.extraRecords * pointsPerWrite + cost.extraBytes / bytesPerPoint
        return cost.recordsRead / recordsPerPoint + merging + writing
    }
}
