// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Detects that clients' requests are persistently refused or slow. It ignores short bursts and
/// stray unauthenticated requests.
///
/// A *tally* counts one interval's requests by *flow*: the reads or the writes of one client. A
/// *fault* is one cause of failure in one flow, and its *episode* is its recent occurrences.
package struct RequestWatch: Sendable {
    /// A tally in which a fault occurred.
    private struct Sample {
        let time: Instant
        let failures: RequestTally.Failures
        /// The flow's requests from this tally until the next sample.
        var requests: Int = 0
    }

    /// The time that one tally covers.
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
        for (fault, all) in episodes {
            var samples: [Sample] = all.suffix(Self.samplesNeeded)
            samples[samples.count - 1].requests += totals[fault.flow] ?? 0
            samples.removeAll { now.since($0.time) >= Self.memory }
            episodes[fault] = Self.hasEnded(samples, at: now) ? nil : samples
        }
    }

    /// A site with little traffic fails rarely, so the pause that ends an episode of failures
    /// scales with the usual gap between them.
    private static func hasEnded(_ samples: [Sample], at now: Instant) -> Bool {
        guard let last = samples.last else { return true }
        guard samples.count == samplesNeeded else { return false }
        let gaps: [Duration] = zip(samples.dropFirst(), samples).map { $0.time.since($1.time) }
        // Until a request succeeds, the pause may only mean that the client is idle.
        let longest: Duration = last.requests > last.failures.count ? .zero : gaps.max() ?? .zero
        return now.since(last.time) > max(gaps.sorted()[gaps.count / 2] * 4, longest * 2)
    }

    /// Returns an issue for each lasting cause, which names the first client that it affects.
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

    /// Unauthenticated hosts count as the site's own clients if they keep trying and outnumber the
    /// hosts with a token.
    ///
    /// A single host never counts, because the real clients may be using a neighbour. The exception
    /// is a host with a revoked token, when the site has no token left that can write.
    private func areClients(_ samples: [Sample], canTokensWrite: Bool) -> Bool {
        let attempts: [String: [String]] = Dictionary(grouping: samples.flatMap(\.failures.hosts)) {
            $0
        }
        let isLockedOut: Bool = samples[0].failures.token != nil && !canTokensWrite
        let served: Int = hosts.values.count { $0 > samples[0].time }
        return attempts.values.count { $0.count > 1 } > (isLockedOut ? 0 : max(served, 1))
    }
}
