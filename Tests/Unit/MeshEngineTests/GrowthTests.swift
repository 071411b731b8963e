// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshHealth

@Suite struct `The rate of growth` {
    private func series(days: some Sequence<Int>, _ value: (Int) -> Int) -> GrowthSeries {
        var series = GrowthSeries()
        for day in days { series.add(UInt64(value(day)), on: 20_000 + day) }
        return series
    }

    /// The rate on each day, from the first on which it can be known.
    private func rates(_ value: (Int) -> Int) -> Set<Double?> {
        Set((GrowthSeries.daysNeeded..<80).map { series(days: 0...$0, value).perDay })
    }

    @Test func `is unknown at first`() {
        #expect(series(days: 0..<GrowthSeries.daysNeeded) { $0 * 100 }.perDay == nil)
        #expect(rates { $0 * 100 } == [100])
    }

    @Test func `spreads a weekend's sales over the week`() {
        #expect(rates { $0 / 7 * 700 } == [100])
    }

    @Test(arguments: [1, 8, 40])
    func `ignores an import that takes three days`(start: Int) {
        func imported(by day: Int) -> Int { min(max(day - start, 0), 3) * 1_000_000 }
        #expect(rates { $0 * 100 + imported(by: $0) } == [100])
    }

    @Test func `is not hidden by a clean-up`() {
        func litter(on day: Int) -> Int { day < 40 ? 1_000_000 : 0 }
        #expect(rates { $0 * 100 + litter(on: $0) } == [100])
    }

    @Test func `is zero when a weekly purge keeps up`() {
        func size(on day: Int) -> Int { 40_000 + day % 7 * 100 }
        #expect(rates(size) == [0])
    }

    @Test func `spans closed days and a month without power`() {
        let days: [Int] = [Int](0..<40) + [Int](70..<90)
        let openDays: [Int] = days.filter { !$0.isMultiple(of: 7) }
        for count in 20...openDays.count {
            #expect(series(days: openDays.prefix(count)) { $0 * 100 }.perDay == 100)
        }
    }

    @Test(arguments: [-20_000, -8, 3, 9, 3650])
    func `survives a clock that is wrong for two days`(error: Int) {
        var series = GrowthSeries()
        for day in 0..<90 {
            let date: Int = day == 40 || day == 41 ? day + error : day
            series.add(UInt64(day * 100), on: 20_000 + date)
            if day >= GrowthSeries.daysNeeded { #expect(series.perDay == 100) }
        }
    }
}

@Suite struct `The forecast of a disk` {
    private func orders(_ rate: Double = 100, age: Int, period: Int?) -> DiskForecast.Source {
        DiskForecast.Source(
            namespace: "orders", bytesPerDay: rate, age: age,
            period: period.map { .seconds($0 * 86_400) })
    }

    private func forecast(
        free: UInt64, _ sources: DiskForecast.Source..., wasWarning: Bool = false
    ) -> DiskForecast? {
        DiskForecast(free: free, bytesPerDay: 100, sources: sources, wasWarning: wasWarning)
    }

    @Test func `warns six weeks ahead, and until eight are left`() {
        #expect(forecast(free: 4250) == nil)
        #expect(forecast(free: 4150)?.days == 42)
        #expect(forecast(free: 5550, wasWarning: true)?.days == 56)
        #expect(forecast(free: 5650, wasWarning: true) == nil)
    }

    @Test func `names a namespace only if it matters`() {
        let found: DiskForecast? = forecast(free: 1950, orders(age: 900, period: nil))
        let issue: HealthIssue? = found?.issue(of: "s1/a")
        #expect(issue?.text(.namespace) == "orders")
        #expect(issue?.number(.seconds) == 1_728_000)
        #expect(forecast(free: 1950, orders(10, age: 900, period: nil))?.namespace == nil)
    }

    @Test(arguments: [80.0, 100, 150])
    func `is silent if retention sets in first`(estimate: Double) {
        for age in 385..<430 {
            #expect(forecast(free: 3000, orders(estimate, age: age, period: 400)) == nil)
        }
    }

    @Test func `warns if retention comes too late, or has not stopped the growth`() {
        #expect(forecast(free: 2950, orders(age: 100, period: 400))?.days == 30)
        #expect(forecast(free: 2950, orders(age: 440, period: 400))?.days == 30)
    }

    @Test func `takes extreme rates`() {
        for rate in [-1e30, 0, 1e30] {
            let found = DiskForecast(free: 0, bytesPerDay: rate, sources: [], wasWarning: true)
            #expect((found?.issue(of: "s1/a") != nil) == (rate > 0))
        }
    }
}
