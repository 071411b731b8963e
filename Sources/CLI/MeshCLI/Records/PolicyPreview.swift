// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshReplication

/// Finds what a change of policy would lose, and counts the records that it would remove or strand.
struct PolicyPreview {
    struct Findings {
        /// Why the server would refuse the change.
        var objections: [String] = []
        /// The durability and access that it takes away, and the records that it removes.
        var losses: [String] = []
        /// Why some records were not counted.
        var gap: String?

        var risks: [String] { losses + [gap].compactMap { $0 } }
    }

    let name: String
    let old: PolicySettings
    let new: PolicySettings

    /// The new period, if it removes records sooner than the old one.
    private var shorterPeriod: RetentionPeriod? {
        guard let period = new.retention.period,
            old.retention.period.map({ period.seconds < $0.seconds }) ?? true
        else { return nil }
        return period
    }

    private var strandsRecords: Bool {
        old.policy.audience != new.policy.audience || old.policy.merge != new.policy.merge
    }

    func findings(from client: NodeClient) async throws -> Findings {
        var findings = Findings(losses: new.risks(replacing: old, of: name))
        guard shorterPeriod != nil || strandsRecords else { return findings }
        do {
            let status: StatusView = try await client.status()
            let scopes = try await NamespaceScopes(reachableOf: name, client)
            var gap: String? = scopes.gap
            if status.role != "central" {
                gap =
                    "\(status.site)/\(status.node) is not central, and holds only the records that its own site receives"
            }
            let total: Int = scopes.recordCount { old.policy.has($0) }
            if let period = shorterPeriod {
                var count = ExpiryCount(of: name, policy: old.policy, period: period)
                if let missing = try await count.readFleet(client.quiet).first {
                    gap = gap ?? missing.message
                }
                findings.losses.append(
                    describe(count, of: total, after: period, isPartial: gap != nil))
            }
            findings.gap = gap.map { "the count is partial: \($0)" }
            if strandsRecords {
                findings.objections = try await PolicyObjections(
                    name: name, old: old.policy, new: new.policy
                )
                .all(given: scopes, client)
            }
        } catch let problem as Problem {
            findings.gap =
                "this change can remove or strand records of '\(name)', and the server cannot count them: \(problem.detail)"
        }
        return findings
    }

    private func describe(
        _ found: ExpiryCount, of total: Int, after period: RetentionPeriod, isPartial: Bool
    ) -> String {
        // `total` counts a counter once for each server that wrote it, but the feed merges them.
        let whole: Int = old.policy.merge == .counter ? found.examined : total
        let count: String =
            "\(isPartial || found.isTruncated ? "at least " : "")\(found.due) of \(whole)"
        let limit: String =
            found.isTruncated ? " (only the first \(found.examined) were examined)" : ""
        if old.policy.merge == .counter {
            return
                "counters of '\(name)' that have not changed for \(period) will be removed from every server, with their values: \(count) now\(limit)"
        }
        return old.policy.merge == .log
            ? "entries of '\(name)' that are older than \(period) will be removed from every server: \(count) now\(limit), and the others as they age"
            : "tombstones of '\(name)' that are older than \(period) will be removed from every server, with superseded versions: \(count) records now\(limit); current values stay"
    }
}
