// SPDX-License-Identifier: Apache-2.0

/// Predicts that a disk will be full within weeks, although retention ends some of its growth.
package struct DiskForecast: Sendable {
    /// A growing scope whose records a retention period removes, or would remove.
    package struct Source: Sendable {
        package let namespace: String
        package let bytesPerDay: Double
        package let hasPeriod: Bool
        /// For how many more days it grows; nil if no end is in sight.
        let daysLeft: Int?

        /// - Parameter age: the days for which this server has had records of the scope.
        package init(namespace: String, bytesPerDay: Double, age: Int, period: Duration?) {
            self.namespace = namespace
            self.bytesPerDay = bytesPerDay
            hasPeriod = period != nil
            // The centre purges at least weekly. Four weeks after the first purge, the measured
            // rate includes purges, so whatever growth remains is real.
            let untilFirstPurge: Int? = period.map { Int($0.components.seconds / 86_400) + 7 - age }
            daysLeft = untilFirstPurge.flatMap { $0 > -28 ? max(0, $0) : nil }
        }

        func growth(in days: Int) -> Double { bytesPerDay * Double(min(days, daysLeft ?? days)) }
    }

    private static let warningDays: Int = 42
    /// A warning ends later than it begins, because free space fluctuates.
    private static let allClearDays: Int = 56

    let days: Int
    let bytesPerDay: Double
    /// The namespace that takes most of the remaining space, if that is at least a quarter.
    let namespace: String?

    /// Returns nil if there is nothing to warn of.
    ///
    /// - Parameter bytesPerDay: the growth of everything on the disk, including `sources`.
    package init?(free: UInt64, bytesPerDay: Double, sources: [Source], wasWarning: Bool) {
        let ofSources: Double = sources.reduce(0) { $0 + $1.bytesPerDay }
        // The rates of scopes are estimates, and must not exceed what was measured.
        let scale: Double = ofSources > bytesPerDay ? bytesPerDay / ofSources : 1
        let ofOthers: Double = bytesPerDay - ofSources * scale
        func isFull(after days: Int) -> Bool {
            let growth: Double = sources.reduce(0) { $0 + $1.growth(in: days) }
            return growth * scale + ofOthers * Double(days) > Double(free)
        }
        let horizon: Int = wasWarning ? Self.allClearDays : Self.warningDays
        guard bytesPerDay > 0, isFull(after: horizon),
            let days = (1...horizon).first(where: isFull)
        else { return nil }
        var shares: [String: Double] = [:]
        for source in sources { shares[source.namespace, default: 0] += source.growth(in: days) }
        let largest = shares.max { ($0.value, $0.key) < ($1.value, $1.key) }
        self.days = days
        self.bytesPerDay = bytesPerDay
        namespace = largest.flatMap { $0.value * 4 >= Double(free) ? $0.key : nil }
    }

    func issue(of server: String) -> HealthIssue {
        let parameters: [HealthIssue.Parameter: HealthIssue.Value?] = [
            .seconds: .count(days * 86_400), .rate: .count(Int(clampingBytes: bytesPerDay)),
            .namespace: namespace.map { .text($0) },
        ]
        return HealthIssue(.diskFilling, server, with: parameters)
    }
}

extension Int {
    /// Limits an estimate to a petabyte, so that neither the conversion nor a sum overflows.
    package init(clampingBytes bytes: Double) {
        self.init(Swift.min(Swift.max(bytes, -1e15), 1e15))
    }
}
