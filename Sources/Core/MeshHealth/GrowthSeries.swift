// SPDX-License-Identifier: Apache-2.0

/// Daily samples of a quantity, and the rate at which it lastingly grows.
///
/// The rate compares samples that are a week apart, which cancels weekends and weekly purges. A
/// sample that a wrong clock has dated finds no partner, so it has no effect.
package struct GrowthSeries: Codable, Sendable {
    private static let samplesMax: Int = 28
    /// The rate is the tenth largest weekly change. An import that takes three days raises nine.
    private static let rank: Int = 10
    /// A series without gaps has a rate this many days after its first sample.
    package static let daysNeeded: Int = 6 + rank

    private var days: [Int] = []
    private var values: [UInt64] = []
    /// Nil until there are enough samples.
    package private(set) var perDay: Double?

    package init() {}

    package func hasSample(on day: Int) -> Bool { days.contains(day) }

    /// Keeps the first value of each day. Days count from 1970.
    package mutating func add(_ value: UInt64, on day: Int) {
        if hasSample(on: day) { return }
        days = Array((days + [day]).suffix(Self.samplesMax))
        values = Array((values + [value]).suffix(Self.samplesMax))
        let samples: [(day: Int, value: Double)] = zip(days, values).map { ($0, Double($1)) }
        let rates: [Double] = samples.compactMap { later -> Double? in
            let earlier = samples.last { (7...13).contains(later.day - $0.day) }
            return earlier.map { (later.value - $0.value) / Double(later.day - $0.day) }
        }
        perDay = rates.sorted(by: >).dropFirst(Self.rank - 1).first
    }
}
