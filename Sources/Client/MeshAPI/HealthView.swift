// SPDX-License-Identifier: Apache-2.0

/// The assessment of one server. `Issues.md` in the manual describes the checks.
public struct HealthView: Codable, Sendable, Equatable {
    /// `ok`, `unknown` or `issues`: the worst state of its checks.
    public var state: StableCode<HealthView>
    /// The state of each check that applies to the server, such as `records` or `disk`.
    public var checks: [String: StableCode<HealthView>]
    /// The reasons for a state other than `ok`, the first cause first.
    public var issues: [IssueView]

    /// Creates an assessment.
    public init(
        state: StableCode<HealthView>, checks: [String: StableCode<HealthView>], issues: [IssueView]
    ) { (self.state, self.checks, self.issues) = (state, checks, issues) }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.dictionary("checks", checks) { $0.string($1.rawValue) }
            writer.array("issues", issues) { $1.write(to: &$0) }
            writer.member("state", state.rawValue)
        }
    }
}

extension StableCode<HealthView> {
    /// Recent evidence shows no problem.
    public static let ok = Self(rawValue: "ok")
    /// The evidence is old or missing.
    public static let unknown = Self(rawValue: "unknown")
    /// There is at least one problem.
    public static let issues = Self(rawValue: "issues")
}

/// How a server's content compares with the release that it should serve.
public enum ContentState {}

extension StableCode<ContentState> {
    /// It serves the intended release.
    public static let current = Self(rawValue: "current")
    /// It waits only for an activation time.
    public static let scheduled = Self(rawValue: "scheduled")
    /// It has just been given a release, or makes progress towards it.
    public static let updating = Self(rawValue: "updating")
    /// It waits for its stage of a rollout to open, or for the hours in which it may download.
    public static let held = Self(rawValue: "held")
    /// It became unreachable before it confirmed an activation.
    public static let unknown = Self(rawValue: "unknown")
    /// It lacks a release, and is unreachable or makes no progress.
    public static let behind = Self(rawValue: "behind")
    /// It cannot store the release, or the release failed its probe.
    public static let failed = Self(rawValue: "failed")
}

/// The reason given when a site's servers are revoked to close it. It suppresses `site_vacant`.
package let siteClosureReason = "the site was closed"
