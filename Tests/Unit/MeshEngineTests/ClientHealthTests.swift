// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshMembership
import Testing

@testable import MeshHealth

/// One client's requests in five seconds. A failure without a cause is a slow response.
private struct Traffic {
    var token: String? = "till"
    var host: String = "10.0.0.1"
    var isWrite: Bool = true
    var served: Int = 0
    var failed: Int = 0
    var cause: String? = "forbidden"

    static func unauthenticated(_ number: Int, _ cause: String) -> Traffic {
        Traffic(token: nil, host: "10.0.1.\(number)", failed: 50, cause: cause)
    }
}

private struct ClientHarness {
    var facts: ClientFacts = ClientFacts()
    var now: Instant = Instant(nanoseconds: 0)

    var issues: [HealthIssue] { facts.issues(of: "s1/a", at: now) }

    /// Repeats the traffic every five seconds, and returns the codes at the end.
    mutating func run(_ seconds: Int, _ traffic: [Traffic] = []) -> [HealthIssue.Code] {
        var tally = RequestCounts()
        for source in traffic {
            let flow = RequestCounts.ClientTraffic(token: source.token, isWrite: source.isWrite)
            for _ in 0..<source.served + source.failed { tally.count(flow, from: source.host) }
            for _ in 0..<source.failed {
                let name: String? = source.cause == "token_revoked" ? "old" : source.token
                tally.countFailure(
                    flow, from: source.host, cause: source.cause, token: name, namespace: nil)
            }
        }
        for _ in 0..<seconds / 5 {
            now = now.advanced(by: .seconds(5))
            facts.requests.add(tally, at: now)
        }
        return issues.map(\.code)
    }
}

/// A server reports a health issue if its clients fail persistently, but not for a brief or stray
/// failure. The tests feed request counts to `ClientFacts` in virtual time. An issue needs failures
/// in six five-second intervals, and in at least 10 % of a client's reads or writes.
@Suite struct ClientHealthTests {
    @Test func `refused writes are reported despite many good reads, until they stop`() {
        var harness = ClientHarness()
        let traffic = [Traffic(served: 1, failed: 1), Traffic(isWrite: false, served: 500)]
        // Five intervals with failures are too few. The sixth interval raises the issue.
        #expect(harness.run(25, traffic) == [])
        #expect(harness.run(5, traffic) == [.requestsRefused])
        #expect(harness.issues.first?.number(.percent) == 50)
        // The issue ends when the failures stop, and one more bad interval does not bring it back.
        #expect(harness.run(25) == [])
        #expect(harness.run(5, traffic) == [])
    }

    @Test func `neither a short burst of failures nor a 5 percent failure rate is reported`() {
        var harness = ClientHarness()
        #expect(harness.run(15, [Traffic(failed: 1000, cause: "busy")]) == [])
        #expect(harness.run(600, [Traffic(served: 19, failed: 1)]) == [])
    }

    @Test func `writes refused because the key exists are reported only if all writes fail`() {
        var harness = ClientHarness()
        #expect(harness.run(60, [Traffic(served: 1, failed: 9, cause: "exists")]) == [])
        #expect(harness.run(30, [Traffic(failed: 9, cause: "exists")]) == [.requestsRefused])
    }

    @Test func `an issue persists between infrequent failing requests`() {
        var harness = ClientHarness()
        for sale in 1...10 {
            _ = harness.run(5, [Traffic(failed: 1)])
            #expect(harness.run(120) == (sale < 6 ? [] : [.requestsRefused]))
        }
        #expect(harness.run(400) == [])
    }

    @Test func `an issue persists between infrequent bursts of retries`() {
        var harness = ClientHarness()
        for sale in 1...4 {
            _ = harness.run(15, [Traffic(failed: 1)])
            #expect(harness.run(165) == (sale < 2 ? [] : [.requestsRefused]))
        }
        #expect(harness.run(5, [Traffic(served: 1)]) == [])
    }

    @Test(arguments: ["unauthorised", "token_revoked"])
    func `unauthenticated hosts count only as a majority of at least two`(cause: String) {
        var harness = ClientHarness()
        let strangers: [Traffic] = [.unauthenticated(1, cause), .unauthenticated(2, cause)]
        let tills = [Traffic(served: 1), Traffic(host: "10.0.0.2", served: 1)]
        // The unauthenticated hosts are one of one, then two of four, and then two of two.
        #expect(harness.run(600, [strangers[0]]) == [])
        #expect(harness.run(600, strangers + tills) == [])
        #expect(harness.run(30, strangers) == [.requestsRefused])
    }

    @Test func `one unauthenticated host counts if the last token was revoked`() {
        var harness = ClientHarness()
        harness.facts.canTokensWrite = false
        #expect(harness.run(60, [.unauthenticated(1, "unauthorised")]) == [])
        #expect(
            harness.run(
                30, [.unauthenticated(1, "token_revoked"), Traffic(isWrite: false, served: 1)]) == [
                    .requestsRefused
                ])
    }

    @Test(arguments: ["unauthorised", "token_revoked", RequestWatch.tlsNotOffered])
    func `one refused host counts if it was a client, even after a night and a restart`(
        cause: String
    ) {
        var earlier = ClientHarness()
        #expect(earlier.run(5, [Traffic(host: "10.0.1.1", served: 1)]) == [])
        var harness = ClientHarness()
        harness.facts.requests.remember(earlier.facts.requests.knownHosts, at: harness.now)
        #expect(harness.run(43_200) == [])
        #expect(harness.run(60, [.unauthenticated(2, cause)]) == [])
        #expect(!harness.facts.requests.isRefusingKnownHost)
        #expect(harness.run(30, [.unauthenticated(1, cause)]) == [.requestsRefused])
        #expect(harness.run(5, [Traffic(host: "10.0.1.1", served: 1)]) == [])
    }

    @Test(arguments: ["tls_not_offered", "token_revoked"])
    func `one refusal of a former client counts until it gets through`(cause: String) {
        var harness = ClientHarness()
        harness.facts.requests.remember(["10.0.1.1"], at: harness.now)
        #expect(harness.run(5, [.unauthenticated(1, cause)]) == [] && harness.run(85) == [])
        #expect(harness.facts.requests.isRefusingKnownHost == (cause != "token_revoked"))
        #expect(harness.run(5, [Traffic(host: "10.0.1.1", served: 1)]) == [])
        #expect(!harness.facts.requests.isRefusingKnownHost)
    }

    @Test func `a report keeps the cause of an issue`() {
        let refused = HealthIssue(.requestsRefused, "york/a", with: [.cause: .text("forbidden")])
        #expect(ReportedIssue(refused).cause == "forbidden")
        #expect(ReportedIssue(HealthIssue(.requestsSlow, "york/a")).cause == nil)
    }

    @Test func `the handshakes of scanners are no issue`() {
        var harness = ClientHarness()
        let scanners: [Traffic] = (1...3).map { .unauthenticated($0, RequestWatch.tlsNotOffered) }
        #expect(harness.run(600, scanners) == [])
    }

    @Test func `a flood of unauthenticated hosts evicts no client`() {
        var harness = ClientHarness()
        let flood = (0..<2000).map { Traffic(token: nil, host: "\($0)", failed: 1, cause: "x") }
        _ = harness.run(30, flood + [Traffic(failed: 1)])
        #expect(harness.issues.first?.text(.token) == "till")
    }

    @Test func `slow responses are attributed to the disk if its syncs are slow`() {
        var harness = ClientHarness()
        #expect(harness.run(30, [Traffic(failed: 1, cause: nil)]) == [.requestsSlow])
        harness.facts.slowDiskSync = .seconds(3)
        #expect(harness.issues.map { $0.text(.cause) } == ["disk"])
    }

    @Test func `three crashes in quick succession are reported until the server stays up`() {
        var harness = ClientHarness()
        // These start times, in seconds, are too few, a day apart, or from a clock that went back.
        let harmless: [[UInt32]] = [
            [0, 25, 50], [0, 86_400, 172_800, 259_200], [0, 900, 925, 5],
        ]
        for starts in harmless {
            harness.facts.starts = starts
            #expect(harness.issues == [])
        }
        // The issue ends after 50 seconds, which is as long as the last two runs together.
        harness.facts.starts = [0, 90_000, 90_025, 90_050]
        #expect(harness.run(45) == [.restarting])
        #expect(harness.run(5) == [])
        // A long downtime does not prolong the issue: it lasts at most four times the shorter gap.
        harness.facts.starts = [0, 2, 4, 10_000]
        #expect(harness.issues == [])
    }

    /// The arguments are the token's lifetime and its remaining days. The warning period is 30 days
    /// or a third of the lifetime, whichever is less. Tokens for under a week get no warning.
    @Test(arguments: [
        (365, 31, false), (365, 29, true), (9, 4, false), (9, 2, true), (6, 1, false),
    ])
    func `a token in use is reported before it expires`(days: Int, left: Int, isDue: Bool) {
        var harness = ClientHarness()
        harness.facts.tokensWithExpiry = [
            ("till", .seconds(days * 86_400), .seconds(left * 86_400))
        ]
        #expect(harness.run(5) == [])
        #expect(harness.run(5, [Traffic(served: 1)]) == (isDue ? [.tokenExpiring] : []))
    }
}

@Test func `one refused local program is an issue for half an hour`() {
    var harness = ClientHarness()
    harness.facts.localRefusal = harness.now
    #expect(harness.run(1795) == [.requestsRefused])
    #expect(harness.run(5) == [])
}
