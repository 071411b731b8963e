// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing

@testable import MeshIndex

@Suite(.timeLimit(.minutes(5))) struct `Query slots` {
    @Test func `let a medium query pass a report`() async throws {
        let slots = QuerySlots()
        let mayContinue: [Bool] = try await slots.run { allowance in
            let report: Bool = claimLastSlot(allowance)
            let medium: Bool = try await slots.run { $0(.milliseconds(100)) }
            return [report, medium]
        }
        #expect(mayContinue == [true, true])
    }

    @Test func `restart a report once the earlier one ends`() async throws {
        let attempts: Int = try await attemptsOfSecondReport(waiting: .seconds(29))
        #expect(attempts == 2)
    }

    @Test func `refuse a report after a long wait`() async {
        await #expect(throws: QueryQueueTimeout.self) {
            _ = try await attemptsOfSecondReport(waiting: .seconds(31))
        }
    }
}

private struct QueryStopped: Error {}

/// Uses up the budgets of the first two tiers, and returns whether the query may continue.
private func claimLastSlot(_ allowance: QuerySlots.Allowance) -> Bool {
    allowance(.milliseconds(100)) && allowance(.seconds(1))
}

/// Runs a report while another keeps the last slot for `wait` of virtual time.
private func attemptsOfSecondReport(waiting wait: Duration) async throws -> Int {
    let time: Mutex<ContinuousClock.Instant> = Mutex(ContinuousClock.now)
    let slots = QuerySlots(now: { time.withLock { $0 } })
    let attempted = AsyncSemaphore(permits: 0)
    let second: Task<Int, any Error> = try await slots.run { allowance in
        guard claimLastSlot(allowance) else { throw QueryStopped() }
        let task: Task<Int, any Error> = Task {
            try await attemptsOfReport(in: slots, signalling: attempted)
        }
        await attempted.acquire()
        time.withLock { $0 += wait }
        return task
    }
    return try await second.value
}

private func attemptsOfReport(in slots: QuerySlots, signalling attempted: AsyncSemaphore)
    async throws -> Int
{
    var attempts: Int = 0
    return try await slots.run { allowance in
        defer { attempted.release() }
        attempts += 1
        guard claimLastSlot(allowance) else { throw QueryStopped() }
        return attempts
    }
}
