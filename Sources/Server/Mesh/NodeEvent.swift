// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshMembership

/// What a server drops, refuses or finds wrong outside its engine, for metrics.
package enum NodeEvent: String, CaseIterable, Sendable {
    case approvalRefused = "approval_refused"
    case backlogOverLimit = "backlog_over_limit"
    case beaconReadingPaused = "beacon_reading_paused"
    case contentBacklogOverLimit = "content_backlog_over_limit"
    case contentDamaged = "content_damaged"
    case contentProbeFailed = "content_probe_failed"
    case contentProbeNotRun = "content_probe_not_run"
    case contentRefused = "content_refused"
    case contentReleaseTwice = "content_release_twice"
    case contentStatusUnwritten = "content_status_unwritten"
    case datagramBadAddress = "datagram_bad_address"
    case datagramBadSource = "datagram_bad_source"
    case datagramOverBudget = "datagram_over_budget"
    case datagramUnsent = "datagram_unsent"
    case duplicateNode = "duplicate_node"
    case halfOpenRefused = "half_open_refused"
    case handshakeFailed = "handshake_failed"
    case httpBodyOverLimit = "http_body_over_limit"
    case httpClientTimedOut = "http_client_timed_out"
    case httpConnectionOverLimit = "http_connection_over_limit"
    case httpFeedOverLimit = "http_feed_over_limit"
    case httpRateOverLimit = "http_rate_over_limit"
    case httpStrangerTurnedAway = "http_stranger_turned_away"
    case secretKnown = "secret_known"
    case fileOverLimit = "file_over_limit"
    case secretRefused = "secret_refused"
    case strangerOverLimit = "stranger_over_limit"
}

/// What a server counts outside its engine.
struct NodeCounts {
    var events = Counters<NodeEvent>()
    /// Beacons that were refused, by the reason.
    var beacons = Counters<BeaconRefusal>()
    /// Links that ended for a fault of the other side, by its code.
    var links = Counters<LinkError.Code>()

    /// All of it by stable names.
    var named: [String: UInt64] {
        var all = events.named
        for (name, count) in beacons.named { all["beacon_" + name] = count }
        for (name, count) in links.named { all["link_" + name] = count }
        return all
    }
}

extension NodeSnapshot {
    /// All that `counters` could name, each with a count of zero.
    package static let zeros = [
        Counters<NodeEvent>.zeros, Counters<ContentEvent>.zeros, EngineCounters.zeros,
        Counters<MembershipEvent>.zeros,
        Dictionary(
            uniqueKeysWithValues: BeaconRefusal.allCases.map { ("beacon_\($0.rawValue)", 0) }),
    ].reduce(into: [:]) { all, some in all.merge(some) { $1 } }
}
