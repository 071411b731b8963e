// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import MeshSimulator

/// Says how much of some runs the audit could not check, and why.
struct ExemptionSummary: CustomStringConvertible {
    let reports: [Simulation.Report]

    var description: String {
        let counts: [(reason: Exemption, count: Int)] = Exemption.allCases.map { reason in
            (reason, total { $0.exemptions[reason] ?? 0 })
        }
        let exempt: Int = counts.map(\.count).reduce(0, +)
        let reasons: String = counts.map { "\($0.reason.rawValue) \($0.count)" }
            .joined(separator: ", ")
        return "\(exempt) of \(total(\.acknowledged)) acknowledged writes (\(reasons)); "
            + "\(total(\.exemptIncrements)) of \(total(\.increments)) ledger increments"
    }

    private func total(_ count: (Simulation.Report) -> Int) -> Int {
        reports.map(count).reduce(0, +)
    }
}
