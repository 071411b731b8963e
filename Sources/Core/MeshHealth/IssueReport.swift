// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
package import MeshMembership

/// Selects the issues that a server gossips in its health report, so that the centre shows them.
///
/// A report carries problems in two forms: numeric *health codes* for a fixed set of conditions,
/// such as a full disk, and a size-limited list of issues with parameters. This builds the list.
package enum IssueReport {
    /// `centreUnreachable`, `noPeers` and `seedSilent` mean that the server is isolated, which is
    /// no longer true if the report arrives. The receiver derives the other two codes itself.
    static let neverSent: Set<HealthIssue.Code> = [
        .centreUnreachable, .noPeers, .seedSilent, .linkBlocked, .revoked,
    ]
    /// Issues that are normal after startup, until the server has connected to its peers.
    private static let usualAtStart: Set<HealthIssue.Code> = [
        .neighbourUnreachable, .keyNotEscrowed, .notReady,
    ]
    /// This many bytes of the report are kept free for `issuesOmitted`.
    private static let reservedBytes: Int = 40

    /// Only first-hand issues are included, so servers cannot keep each other's issues alive.
    package static func issues(of assessment: Assessment, uptime: Duration) -> [ReportedIssue] {
        func isWorthReporting(_ issue: HealthIssue) -> Bool {
            uptime >= PendingRecords.stallThreshold || !usualAtStart.contains(issue.code)
        }
        let thisServer: ServerFacts = assessment.facts.thisServer
        let sentAsCodes: [HealthIssue] = ServerReport.HealthCode.all.map {
            assessment.localRules.reports.issue(for: $0, of: thisServer.status)
        }
        return encode(
            aboutAuthor: assessment.localHealth.issues.filter {
                isWorthReporting($0) && !sentAsCodes.contains($0)
            },
            aboutOthers: assessment.witnessedIssues.filter(isWorthReporting), by: thisServer)
    }

    static func encode(
        aboutAuthor: [HealthIssue], aboutOthers: [HealthIssue], by author: ServerFacts
    ) -> [ReportedIssue] {
        let prefix: String = author.status.site + "/"
        var candidates: [ReportedIssue] = aboutAuthor.filter { !neverSent.contains($0.code) }.map {
            ReportedIssue(author.isCentral ? redacted($0) : $0)
        }
        // Central servers observe each other directly.
        for issue in aboutOthers where !author.isCentral && issue.subject.hasPrefix(prefix) {
            let name = String(issue.subject.dropFirst(prefix.count))
            candidates.append(ReportedIssue(issue, subject: Name.isValid(name) ? name : ""))
        }
        var freeBytes: Int = ReportedIssue.byteCountMax - reservedBytes
        var included: [ReportedIssue] = []
        for issue in candidates where issue.byteCount <= freeBytes {
            freeBytes -= issue.byteCount
            included.append(issue)
        }
        guard included.count < candidates.count else { return included }
        let count: HealthIssue.Value = .count(candidates.count - included.count)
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
    /// Adds the new issues in `reported`, and fills in missing parameters of existing issues.
    ///
    /// `self` includes the issues from a report's health codes, which are refreshed sooner than
    /// the report's issue list. If `reported` still has `diskLow`, say, but the health code is no
    /// longer set, the problem has cleared and is not added.
    func merging(_ reported: [HealthIssue]) -> [HealthIssue] {
        var merged: [HealthIssue] = self
        var added: [HealthIssue] = []
        for issue in reported {
            if let index = firstIndex(where: issue.isSameIssue) {
                merged[index].parameters.merge(issue.parameters) { existing, _ in existing }
            } else if !ServerReport.HealthCode.all.contains(where: { $0.code == issue.code }) {
                added.append(issue)
            }
        }
        // Insert before the first replication stall or less urgent issue, because the new issues
        // are usually its cause.
        let firstStallIndex: Int? = firstIndex { $0.code.kind >= .stall && $0.code != .suspect }
        merged.insert(contentsOf: added, at: firstStallIndex ?? count)
        return merged
    }
}

extension HealthIssue {
    func isSameIssue(as other: HealthIssue) -> Bool {
        code == other.code && subject == other.subject
            && (text(.channel) == nil || text(.channel) == other.text(.channel))
    }
}
