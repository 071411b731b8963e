// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import Testing

/// Server 0 adds 5 on day 0, and server 1 subtracts 2 on day 1. The period is 10 days.
@Suite("The counter oracle") struct CounterOracleTests {
    private let key: CounterOracle.Key = CounterOracle.Key(scope: "shop", key: "a")
    private var oracle: CounterOracle = CounterOracle(period: 10)

    init() throws {
        try oracle.increment(key, by: 5, hasFloor: false, at: 0, isConnected: true)
        oracle.today = 1
        try oracle.increment(key, by: -2, hasFloor: true, at: 1, isConnected: true)
    }

    /// The values from -9 to 20, and nil for a removed counter, that a server may show on a day.
    private mutating func accepted(on day: Int) -> [Int64?] {
        oracle.today = day
        let candidates: [Int64?] = [nil] + (Int64(-9)...20).map { Optional($0) }
        return candidates.filter { value in
            (try? oracle.check(value.map { ["a": $0] } ?? [:], of: "shop")) != nil
        }
    }

    @Test mutating func `accepts a removal after the period, and later demands it`() {
        #expect(accepted(on: 10) == [3])
        #expect(accepted(on: 11) == [nil, 3])
        #expect(accepted(on: 31) == [nil])
        oracle.postponeRemovals()
        #expect(accepted(on: 32) == [nil, 3])
    }

    @Test mutating func `accepts a late increment with all of the history or none`() throws {
        try oracle.increment(key, by: 7, hasFloor: false, at: 0, isConnected: false)
        oracle.today = 20
        oracle.connect([0])
        #expect(accepted(on: 20) == [7, 10])
    }

    @Test mutating func `demands the whole counter under a late sale with a floor`() throws {
        oracle.today = 20
        try oracle.increment(key, by: -3, hasFloor: true, at: 1, isConnected: true)
        #expect(accepted(on: 20) == [0])
        var copy: CounterOracle = oracle
        let again: Void? = try? copy.increment(
            key, by: -1, hasFloor: true, at: 1, isConnected: true)
        #expect(again == nil)
    }
}
