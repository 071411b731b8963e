// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Detects that clients' requests are persistently refused or slow. It ignores short bursts and
/// stray unauthenticated requests.
///
/// Requests are counted in five-second intervals, separately for the reads and the writes of each
/// token. For each kind of failure, such as "writes with token `app` get `forbidden`", the watch
/// keeps the last six intervals in which it occurred. It raises an issue once it has all six and at
/// least 10% of that traffic has failed since the first.
package struct RequestWatch: Sendable {
    /// An interval in which one kind of failure occurred.
    private struct Sample {
        let time: Instant
        let failures: RequestTally.Failures
        /// All requests of the affected traffic, from this interval until the next sample.
        var requests: Int = 0
    }

    package static let interval: Duration = .seconds(5)
    package static let slowResponse: Duration = .milliseconds(2500)
    private static let samplesNeeded: Int = 6
    private static let percentNeeded: Int = 10
    private static let memory: Duration = .seconds(1800)

    private var episodes: [RequestTally.Fault: [Sample]] = [:]
    /// When each host last presented a token that was not revoked.
    private var hosts: [String: Instant] = [:]
    /// When each token was last presented, within a day.
    private(set) var tokens: [String: Instant] = [:]

    package init() {}

    package mutating func add(_ tally: RequestTally, at now: Instant) {
        let limit: Int = RequestTally.entriesMax
        hosts = hosts.filter { now.since($1) < Self.memory }
        tokens = tokens.filter { now.since($1) < .seconds(86_400) }
        var totals: [RequestTally.Flow: Int] = [:]
        for (sender, count) in tally.requests {
            totals[sender.flow, default: 0] += count
            guard let token = sender.flow.token, !token.isEmpty else { continue }
            if hosts.count < limit || hosts[sender.host] != nil { hosts[sender.host] = now }
            if tokens.count < 4 * limit || tokens[token] != nil { tokens[token] = now }
        }
        for (fault, failures) in tally.failures
        where episodes.count < limit || episodes[fault] != nil {
            episodes[fault, default: []].append(Sample(time: now, failures: failures))
        }
        // Add this interval's requests to each newest sample, and forget failures that are over.
        for (fault, all) in episodes {
            var samples: [Sample] = all.suffix(Self.samplesNeeded)
            samples[samples.count - 1].requests += totals[fault.flow] ?? 0
            samples.removeAll { now.since($0.time) >= Self.memory }
            episodes[fault] = Self.hasEnded(samples, at: now) ? nil : samples
        }
    }

    /// Whether the failures have paused for long enough. A site with little traffic fails rarely,
    /// so the required pause scales with the usual gap between failures.
    private static func hasEnded(_ samples: [Sample], at now: Instant) -> Bool {
        guard let last = samples.last else { return true }
        guard samples.count == samplesNeeded else { return false }
        let gaps: [Duration] = zip(samples.dropFirst(), samples).map { $0.time.since($1.time) }
        // Until a request succeeds, the pause may only mean that the client is idle.
        let longest: Duration = last.requests > last.failures.count ? .zero : gaps.max() ?? .zero
        return now.since(last.time) > max(gaps.sorted()[gaps.count / 2] * 4, longest * 2)
    }

    /// Returns one issue for each lasting cause of failure, naming the first affected client. A
    /// cause is an API error code, or nil for a slow response.
    func issues(of server: String, canTokensWrite: Bool) -> [HealthIssue] {
        var issues: [HealthIssue] = []
        func rank(_ fault: RequestTally.Fault) -> (String, Int, String) {
            // A tilde sorts after every name.
            (fault.cause ?? "~", fault.flow.isWrite ? 0 : 1, fault.flow.token ?? "~")
        }
        for (fault, samples) in episodes.sorted(by: { rank($0.key) < rank($1.key) }) {
            let failed: Int = samples.reduce(0) { $0 + $1.failures.count }
            let percent: Int = 100 * failed / max(failed, samples.reduce(0) { $0 + $1.requests })
            let isKnown: Bool = fault.flow.token != nil
            // `exists` is normal when clients race to create a key, unless every request fails.
            let needed: Int = fault.cause == "exists" ? 100 : Self.percentNeeded
            guard samples.count == Self.samplesNeeded,
                isKnown
                    ? percent >= needed
                    : areClients(samples, canTokensWrite: canTokensWrite),
                !issues.contains(where: { $0.text(.cause) == fault.cause })
            else { continue }
            issues.append(
                HealthIssue(
                    fault.cause == nil ? .requestsSlow : .requestsRefused, server,
                    with: [
                        .cause: fault.cause.map { .text($0) },
                        .percent: isKnown ? .count(percent) : nil,
                        .reason: isKnown ? .text(fault.flow.isWrite ? "writes" : "reads") : nil,
                        .token: samples.compactMap(\.failures.token).min().map { .text($0) },
                        .namespace: samples.compactMap(\.failures.namespace).min()
                            .map { .text($0) },
                    ]))
        }
        return issues
    }

    /// Tells the site's own clients with a bad token from stray traffic. Unauthenticated hosts
    /// count as real clients if they keep trying and outnumber the authenticated hosts.
    ///
    /// One host is not enough even if none is authenticated, because the real clients may be using
    /// another server. It is enough if its token was revoked and no remaining token can write.
    private func areClients(_ samples: [Sample], canTokensWrite: Bool) -> Bool {
        let attempts: [String: [String]] = Dictionary(grouping: samples.flatMap(\.failures.hosts)) {
            $0
        }
        let isLockedOut: Bool = samples[0].failures.token != nil && !canTokensWrite
        let served: Int = hosts.values.count { $0 > samples[0].time }
        return attempts.values.count { $0.count > 1 } > (isLockedOut ? 0 : max(served, 1))
    }
}
