// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Detects that clients' requests are persistently refused or slow. It ignores short bursts and
/// stray unauthenticated requests.
///
/// Requests are counted in five-second intervals, separately for the reads and the writes of each
/// token. Suppose that writes with token `app` get `forbidden`. Every interval with that failure
/// adds a `Sample`, and the last six samples are kept. An issue is raised when there are six
/// samples and at least 10% of the token's writes have failed since the oldest sample.
package struct RequestWatch: Sendable {
    /// An interval in which one kind of failure occurred.
    private struct Sample {
        let time: Instant
        let failures: RequestCounts.Failures
        /// The token's total reads, or total writes, from this interval until the next sample.
        var requests: Int = 0
    }

    package static let interval: Duration = .seconds(5)
    package static let slowResponse: Duration = .milliseconds(2500)
    /// The cause of a failure in which a client began a TLS handshake on a plaintext port.
    package static let tlsNotOffered: String = "tls_not_offered"
    /// A client is remembered through a long weekend.
    private static let hostRetention: Duration = .seconds(7 * 86_400)
    private static let samplesNeeded: Int = 6
    private static let percentNeeded: Int = 10
    private static let retention: Duration = .seconds(1800)

    private var recentFailures: [RequestCounts.ClientFailureKind: [Sample]] = [:]
    /// When each host last presented a token that was not revoked.
    private var hostLastSeen: [String: Instant] = [:]
    /// When each token was last presented, within a day.
    private(set) var tokenLastUsed: [String: Instant] = [:]

    package init() {}

    /// The hosts that have presented a token lately.
    package var knownHosts: Set<String> { Set(hostLastSeen.keys) }

    /// Takes over the `knownHosts` of an earlier process.
    package mutating func remember(_ hosts: Set<String>, at now: Instant) {
        for host in hosts.prefix(RequestCounts.entriesMax) { hostLastSeen[host] = now }
    }

    /// Whether a former client has been turned away, and has not got through since. A revoked token
    /// does not count.
    package var isRefusingKnownHost: Bool {
        recentFailures.contains { kind, samples in
            guard kind.traffic.token == nil, kind.cause != "token_revoked" else { return false }
            return samples.contains { sample in
                sample.failures.hosts.contains { (hostLastSeen[$0] ?? sample.time) < sample.time }
            }
        }
    }

    package mutating func add(_ counts: RequestCounts, at now: Instant) {
        let limit: Int = RequestCounts.entriesMax
        let memory: Duration = hostLastSeen.count < limit ? Self.hostRetention : Self.retention
        hostLastSeen = hostLastSeen.filter { now.since($1) < memory }
        tokenLastUsed = tokenLastUsed.filter { now.since($1) < .seconds(86_400) }
        var totals: [RequestCounts.ClientTraffic: Int] = [:]
        for (sender, count) in counts.requests {
            totals[sender.traffic, default: 0] += count
            // The token is nil if unauthenticated, and empty for a local client without a token.
            guard let token = sender.traffic.token, !token.isEmpty else { continue }
            if hostLastSeen.count < limit || hostLastSeen[sender.host] != nil {
                hostLastSeen[sender.host] = now
            }
            if tokenLastUsed.count < 4 * limit || tokenLastUsed[token] != nil {
                tokenLastUsed[token] = now
            }
        }
        for (kind, failures) in counts.failures
        where recentFailures.count < limit || recentFailures[kind] != nil {
            recentFailures[kind, default: []].append(Sample(time: now, failures: failures))
        }
        // Add this interval's requests to each newest sample, and forget failures that are over.
        for (kind, all) in recentFailures {
            var samples: [Sample] = all.suffix(Self.samplesNeeded)
            samples[samples.count - 1].requests += totals[kind.traffic] ?? 0
            samples.removeAll { now.since($0.time) >= Self.retention }
            recentFailures[kind] = Self.hasRecovered(samples, at: now) ? nil : samples
        }
    }

    /// Whether the failures have paused for long enough. A site with little traffic fails rarely,
    /// so the required pause scales with the usual gap between failures.
    private static func hasRecovered(_ samples: [Sample], at now: Instant) -> Bool {
        guard let last = samples.last else { return true }
        guard samples.count == samplesNeeded else { return false }
        let gaps: [Duration] = zip(samples.dropFirst(), samples).map { $0.time.since($1.time) }
        // Until a request succeeds, the pause may only mean that the client is idle.
        let hasSucceeded: Bool = last.requests > last.failures.count
        let idleGap: Duration = hasSucceeded ? .zero : gaps.max() ?? .zero
        let medianGap: Duration = gaps.sorted()[gaps.count / 2]
        return now.since(last.time) > max(medianGap * 4, idleGap * 2)
    }

    /// Returns one issue for each lasting cause of failure, naming the first affected client. A
    /// cause is an API error code, or nil for a slow response.
    func issues(of server: String, canTokensWrite: Bool) -> [HealthIssue] {
        var issues: [HealthIssue] = []
        func rank(_ kind: RequestCounts.ClientFailureKind) -> (String, Int, String) {
            // A tilde sorts after every name.
            (kind.cause ?? "~", kind.traffic.isWrite ? 0 : 1, kind.traffic.token ?? "~")
        }
        for (kind, samples) in recentFailures.sorted(by: { rank($0.key) < rank($1.key) }) {
            guard samples.count == Self.samplesNeeded else { continue }
            let failed: Int = samples.reduce(0) { $0 + $1.failures.count }
            let percent: Int = 100 * failed / max(failed, samples.reduce(0) { $0 + $1.requests })
            let isAuthenticated: Bool = kind.traffic.token != nil
            // `exists` is normal when clients race to create a key, unless every request fails.
            let percentMin: Int = kind.cause == "exists" ? 100 : Self.percentNeeded
            let isSignificant: Bool =
                isAuthenticated
                ? percent >= percentMin
                : lockouts(in: samples) >= Self.samplesNeeded / 2
                    || (kind.cause != Self.tlsNotOffered
                        && looksLikeRealClients(samples, canTokensWrite: canTokensWrite))
            let isReported: Bool = issues.contains { $0.text(.cause) == kind.cause }
            guard isSignificant, !isReported else { continue }
            issues.append(
                HealthIssue(
                    kind.cause == nil ? .requestsSlow : .requestsRefused, server,
                    with: [
                        .cause: kind.cause.map { .text($0) },
                        .percent: isAuthenticated ? .count(percent) : nil,
                        .reason: isAuthenticated
                            ? .text(kind.traffic.isWrite ? "writes" : "reads") : nil,
                        .token: samples.compactMap(\.failures.token).min().map { .text($0) },
                        .namespace: samples.compactMap(\.failures.namespace).min()
                            .map { .text($0) },
                    ]))
        }
        return issues
    }

    /// Counts the failures of hosts that presented a token before these samples, but not since.
    private func lockouts(in samples: [Sample]) -> Int {
        guard let start: Instant = samples.first?.time else { return 0 }
        return samples.flatMap(\.failures.hosts).count { host in
            hostLastSeen[host].map { $0 <= start } ?? false
        }
    }

    /// Tells the site's own clients with a bad token from stray traffic. Unauthenticated hosts
    /// count as real clients if they keep trying and outnumber the authenticated hosts.
    ///
    /// A single unknown host normally does not count, even if no host is authenticated, because the
    /// real clients may be using another server. The exception is a host whose token was revoked
    /// when no remaining token can write.
    private func looksLikeRealClients(_ samples: [Sample], canTokensWrite: Bool) -> Bool {
        let hosts: [String] = samples.flatMap(\.failures.hosts)
        let failuresByHost: [String: [String]] = Dictionary(grouping: hosts) { $0 }
        let retryingHosts: Int = failuresByHost.values.count { $0.count > 1 }
        let usedRevokedToken: Bool = samples[0].failures.token != nil
        if usedRevokedToken, !canTokensWrite { return retryingHosts > 0 }
        let authenticatedHosts: Int = hostLastSeen.values.count { $0 > samples[0].time }
        return retryingHosts > max(authenticatedHosts, 1)
    }
}
