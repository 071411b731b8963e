// SPDX-License-Identifier: Apache-2.0

/// What one server has to report of a service that runs once per site.
package struct ServiceFacts: Sendable {
    /// A restart of the service, or a takeover, is shorter.
    private static let vacancyMax: Duration = .seconds(15)
    private static let delayMax: Duration = .seconds(60)

    package let name: String
    /// How long it has had no holder; nil if it has one, or a neighbour reports that.
    package var vacantFor: Duration?
    /// The events that wait for this server's holder, and the age of the oldest.
    package var backlog: (count: UInt64, age: Duration)?
    package var failed: Int = 0

    package init(name: String) { self.name = name }

    func issues(of server: String) -> [HealthIssue] {
        func issue(_ code: HealthIssue.Code, count: UInt64?, age: Duration?) -> HealthIssue {
            HealthIssue(
                code, server,
                with: [
                    .service: .text(name), .count: count.map { .count($0) },
                    .seconds: age.map { .seconds($0) },
                ])
        }
        var issues: [HealthIssue] = []
        if let vacantFor, vacantFor >= Self.vacancyMax {
            issues.append(issue(.serviceVacant, count: nil, age: vacantFor))
        }
        if let backlog, backlog.age >= Self.delayMax {
            issues.append(issue(.serviceBehind, count: backlog.count, age: backlog.age))
        }
        if failed > 0 { issues.append(issue(.serviceFailing, count: UInt64(failed), age: nil)) }
        return issues
    }
}
