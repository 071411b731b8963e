// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
package import MeshMembership

/// Selects the issues that a server gossips in its health report, so that the centre shows them.
///
/// A report carries problems in two forms: numeric *health codes* for a fixed set of conditions,
/// such as a full disk, and a size-limited list of issues with parameters. This builds the list.
package enum IssueReport {
    /// The first three say that the server is isolated, which is no longer true if the report
    /// arrives. The receiver derives the last two itself.
    static let implied: Set<HealthIssue.Code> = [
        .centreUnreachable, .noPeers, .seedSilent, .linkBlocked, .revoked,
    ]
    /// A server has these until its first links are up.
    private static let usualAtStart: Set<HealthIssue.Code> = [
        .neighbourUnreachable, .keyNotEscrowed,
    ]
    /// This many bytes of the report are kept free for `issuesOmitted`.
    private static let reserve: Int = 40

    /// Only first-hand issues are included, so servers cannot keep each other's issues alive.
    package static func issues(of assessment: Assessment, uptime: Duration) -> [ReportedIssue] {
        func isSettled(_ issue: HealthIssue) -> Bool {
            uptime >= PendingRecords.stallThreshold || !usualAtStart.contains(issue.code)
        }
        let own: ServerFacts = assessment.facts.own
        let healthCodes: [HealthIssue] = ServerReport.HealthCode.all.map {
            assessment.local.shared.issue(for: $0, of: own.status)
        }
        return encode(
            own: assessment.own.issues.filter { isSettled($0) && !healthCodes.contains($0) },
            observed: assessment.observations.filter(isSettled), by: own)
    }

    /// Encodes as many issues as fit into a report, followed by a count of any that do not.
    static func encode(
        own: [HealthIssue], observed: [HealthIssue], by author: ServerFacts
    ) -> [ReportedIssue] {
        let prefix: String = author.status.site + "/"
        var all: [ReportedIssue] = own.filter { !implied.contains($0.code) }.map {
            ReportedIssue(author.isCentral ? redacted($0) : $0)
        }
        // Central servers observe each other directly.
        for issue in observed where !author.isCentral && issue.subject.hasPrefix(prefix) {
            let name: String = String(issue.subject.dropFirst(prefix.count))
            all.append(ReportedIssue(issue, subject: Name.isValid(name) ? name : ""))
        }
        var free: Int = ReportedIssue.byteCountMax - reserve
        var included: [ReportedIssue] = []
        for issue in all where issue.byteCount <= free {
            free -= issue.byteCount
            included.append(issue)
        }
        guard included.count < all.count else { return included }
        let count: HealthIssue.Value = .count(all.count - included.count)
        return included + [ReportedIssue(HealthIssue(.issuesOmitted, "", with: [.count: count]))]
    }

    /// A central server's report reaches every site, which must not learn its paths or errors.
    private static func redacted(_ issue: HealthIssue) -> HealthIssue {
        HealthIssue(
            issue.code, issue.subject,
            with: issue.parameters.filter { $0.key == .cause || issue.text($0.key) == nil })
    }
}

extension [HealthIssue] {
    /// Adds the reported issues that are new, and completes the parameters of the others.
    ///
    /// A report's list of issues is refreshed less promptly than its health codes. So if an issue
    /// has a health code but is not in this array, it has since cleared, and is not added.
    func merging(_ reported: [HealthIssue]) -> [HealthIssue] {
        var merged: [HealthIssue] = self
        var added: [HealthIssue] = []
        for issue in reported {
            if let index = firstIndex(where: issue.isSameFinding) {
                merged[index].parameters.merge(issue.parameters) { known, _ in known }
            } else if !ServerReport.HealthCode.all.contains(where: { $0.code == issue.code }) {
                added.append(issue)
            }
        }
        // Insert before the first replication stall or less urgent issue, because the new issues
        // are usually its cause.
        let stall: Int? = firstIndex { $0.code.kind >= .stall && $0.code != .suspect }
        merged.insert(contentsOf: added, at: stall ?? count)
        return merged
    }
}

extension HealthIssue {
    func isSameFinding(as other: HealthIssue) -> Bool {
        code == other.code && subject == other.subject
            && (text(.channel) == nil || text(.channel) == other.text(.channel))
    }
}
