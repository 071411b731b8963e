// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshClient

/// Grants or denies claims in a fixed order, and lets all further claims hang.
private actor Grantor {
    private var fences: [UInt64?]
    private let ttlMs: Int
    private(set) var history: [String] = []

    init(_ fences: [UInt64?], ttlMs: Int) {
        self.fences = fences
        self.ttlMs = ttlMs
    }

    nonisolated var keeper: LeaseKeeper {
        LeaseKeeper(claim: { try await self.claim() }, release: { await self.note("released") })
    }

    func note(_ step: String) { history.append(step) }

    private func claim() async throws -> LeaseState {
        while fences.isEmpty { try await Task.sleep(for: .seconds(60)) }
        let fence: UInt64? = fences.removeFirst()
        return LeaseState(held: fence != nil, fence: fence, holder: nil, ttlMs: ttlMs)
    }

    func workUntilCancelled() async {
        while !Task.isCancelled { try? await Task.sleep(for: .seconds(60)) }
        note("cancelled")
    }
}

@Suite struct LeaseKeeperTests {
    private static let longMs: Int = 3_600_000

    @Test func `work starts once the lease is granted, and ends before its release`() async throws {
        let grantor = Grantor([nil, 7], ttlMs: Self.longMs)
        try await grantor.keeper.hold { fence in await grantor.note("fence \(fence)") }
        #expect(await grantor.history == ["fence 7", "released"])
    }

    @Test func `a denied renewal or a new fence cancels the work`() async {
        for second in [nil, 8] as [UInt64?] {
            let grantor = Grantor([7, second], ttlMs: Self.longMs)
            await #expect(throws: LeaseLost.self) {
                try await grantor.keeper.hold { _ in await grantor.workUntilCancelled() }
            }
            #expect(await grantor.history == ["cancelled", "released"])
        }
    }

    @Test func `a renewal that hangs does not extend the lease`() async {
        // A process of its own keeps other tests from delaying the first claim beyond its term.
        await #expect(processExitsWith: .success) {
            let grantor = Grantor([7, 7], ttlMs: 1500)
            await #expect(throws: LeaseLost.self) {
                try await grantor.keeper.hold { _ in await grantor.workUntilCancelled() }
            }
        }
    }
}
