// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import MeshSimulator

/// Summarises how many writes of some runs the audit could not check, and why.
struct ExemptionSummary: CustomStringConvertible {
    /// The smallest denominator for `exceeds`, because one lost disk can dominate a small sample.
    private static let sampleMin: Int = 200

    let reports: [Simulation.Report]

    var description: String {
        let counts: [(reason: Exemption, count: Int)] = Exemption.allCases.map { reason in
            (reason, total { $0.exemptions[reason] ?? 0 })
        }
        let exempt: Int = counts.map(\.count).reduce(0, +)
        let reasons: String = counts.map { "\($0.reason.rawValue) \($0.count)" }
            .joined(separator: ", ")
        let confirmations: Int = total(\.confirmations)
        let checked: Int = total(\.checkedConfirmations)
        let trimmed: Int = reports.count(where: \.hasTrimmed)
        return "\(exempt) of \(total(\.acknowledged)) acknowledged writes (\(reasons)); "
            + "\(confirmations - checked) of \(confirmations) confirmations (\(checked) checked); "
            + "\(trimmed) of \(reports.count) runs relaxed by a trim; "
            + "\(total(\.exemptIncrements)) of \(total(\.increments)) busy increments; "
            + "\(total(\.exemptBoundedIncrements)) of \(total(\.boundedIncrements)) bounded increments"
    }

    /// Whether so many bounded increments are exempt that the runs prove too little.
    func exceeds(percent: Int) -> Bool {
        let sample: Int = max(total(\.boundedIncrements), Self.sampleMin)
        return Double(total(\.exemptBoundedIncrements)) * 100 > Double(sample) * Double(percent)
    }

    private func total(_ count: (Simulation.Report) -> Int) -> Int {
        reports.map(count).reduce(0, +)
    }
}
