// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore

/// Finds the health issues that affect this server's clients: refused or slow requests, expiring
/// tokens, a broken URL, a crash loop, and settings that would fail at the next start.
package struct ClientFacts: Sendable {
    package var requests: RequestWatch = RequestWatch()
    package var tokensWithExpiry: [(name: String, lifetime: Duration, remaining: Duration)] = []
    /// Whether the site has a valid token with which an application can write.
    package var canTokensWrite: Bool = true
    /// When a local program was last refused for lack of a token, during the `LoopbackWatch`.
    package var localRefusal: Instant?
    package var failingURL: (url: String, cause: String)?
    /// The public certificate that the server presents.
    package var publicCertificate: (lifetime: Duration, remaining: Duration)?
    /// Why the server does not present the one that the centre has sent.
    package var publicCertificateFault: String?
    /// How long an fsync takes, while the disk is slow.
    package var slowDiskSync: Duration?
    /// When the server was started since its last orderly stop, in seconds since 1970.
    package var starts: [UInt32] = []
    /// Where the settings on disk are wrong.
    package var settingsError: String?
    /// Why the settings that an operator has declared are not all in use.
    package var unappliedSettings: String?

    /// A crash loop is three crashes in a row, and therefore four starts.
    package static let startsNeeded: Int = 4
    private static let crashLoopSeconds: UInt32 = 6 * 3600
    /// One refusal must outlast a trial, or else the halt of a rollout and the site's turns.
    private static let lockoutTime: Duration = .seconds(1800)
    private static let lifetimeMin: Duration = .seconds(7 * 86_400)
    private static let expiryWarning: Duration = .seconds(30 * 86_400)

    package init() {}

    package func locksOutLocalProgram(at now: Instant) -> Bool {
        localRefusal.map { now.since($0) < Self.lockoutTime } ?? false
    }

    /// - Parameter now: the time on a clock that started with the server.
    package func issues(of server: String, at now: Instant) -> [HealthIssue] {
        var traffic: [HealthIssue] = requests.issues(of: server, canTokensWrite: canTokensWrite)
        if locksOutLocalProgram(at: now) {
            traffic.insert(
                HealthIssue(.requestsRefused, server, with: [.cause: .text(LoopbackWatch.cause)]),
                at: 0)
        }
        if let slowDiskSync {
            traffic.removeAll { $0.code == .requestsSlow }
            traffic.append(
                HealthIssue(
                    .requestsSlow, server,
                    with: [.cause: .text("disk"), .seconds: .seconds(slowDiskSync)]))
        }
        let url: HealthIssue? = failingURL.map {
            HealthIssue(.urlFailing, server, with: [.address: .text($0), .cause: .text($1)])
        }
        let settings: HealthIssue? = settingsError.map {
            HealthIssue(.settingsInvalid, server, with: [.reason: .text($0)])
        }
        let declared: HealthIssue? = unappliedSettings.map {
            HealthIssue(.settingsNotApplied, server, with: [.reason: .text($0)])
        }
        let warnings: [HealthIssue?] = [
            settings, declared, tokenExpiryIssue(at: server, now: now),
            publicCertificateIssue(of: server),
        ]
        return [crashLoopIssue(of: server, at: now), url].compactMap { $0 } + traffic
            + warnings.compactMap { $0 }
    }

    /// ACME clients renew when a third of the lifetime is left, so the warning starts at a quarter.
    private func publicCertificateIssue(of server: String) -> HealthIssue? {
        let hasExpired: Bool = publicCertificate.map { $0.remaining < .zero } ?? false
        let expiry: String? = hasExpired ? "it has expired" : nil
        if let reason = publicCertificateFault ?? expiry {
            return HealthIssue(.publicCertificateUnusable, server, with: [.reason: .text(reason)])
        }
        guard let (lifetime, remaining) = publicCertificate,
            remaining < min(Self.expiryWarning, lifetime / 4)
        else { return nil }
        return HealthIssue(
            .publicCertificateExpiring, server, with: [.seconds: .seconds(remaining)])
    }

    /// A crash loop has ended once the server has run for as long as its last two runs together.
    private func crashLoopIssue(of server: String, at now: Instant) -> HealthIssue? {
        guard starts.count >= Self.startsNeeded else { return nil }
        let span: UInt32 = starts[starts.count - 1] &- starts[starts.count - 3]
        // A gap between starts includes downtime, so it can overstate a run. The issue therefore
        // lasts at most four times the shorter of the last two gaps.
        let gap: UInt32 = starts[starts.count - 1] &- starts[starts.count - 2]
        guard span <= Self.crashLoopSeconds, gap <= span,
            now.nanoseconds / 1_000_000_000 < min(span, 4 * min(gap, span &- gap))
        else {
            return nil
        }
        return HealthIssue(.restarting, server, with: [.seconds: .count(span)])
    }

    /// Warns of the token that expires first. A token counts only if a client has used it near its
    /// expiry: within `expiryWarning` or the last third of its lifetime, whichever is shorter.
    private func tokenExpiryIssue(at server: String, now: Instant) -> HealthIssue? {
        let expiring = tokensWithExpiry.filter { name, lifetime, remaining in
            guard lifetime >= Self.lifetimeMin, let used: Instant = requests.tokenLastUsed[name]
            else {
                return false
            }
            return remaining + now.since(used) < min(Self.expiryWarning, lifetime / 3)
        }
        return expiring.min { $0.remaining < $1.remaining }.map {
            HealthIssue(
                .tokenExpiring, server,
                with: [
                    .token: .text($0.name), .seconds: .seconds($0.remaining),
                    .count: .count(expiring.count),
                ])
        }
    }
}
