// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshMembership
internal import Synchronization

/// The drops, refusals and faults that occur outside the engine. The raw values are metric labels.
package enum NodeEvent: String, CaseIterable, Sendable {
    case approvalRefused = "approval_refused"
    case backlogOverLimit = "backlog_over_limit"
    case beaconReadingPaused = "beacon_reading_paused"
    case contentBacklogOverLimit = "content_backlog_over_limit"
    case contentDamaged = "content_damaged"
    case contentProbeFailed = "content_probe_failed"
    case contentProbeNotRun = "content_probe_not_run"
    case contentRefused = "content_refused"
    /// Two content releases have the same number.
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
    /// An unauthenticated HTTP connection was evicted.
    case httpStrangerTurnedAway = "http_stranger_turned_away"
    /// A peer has sent a mesh secret that was not new.
    case secretKnown = "secret_known"
    /// The queue of background file writes was full.
    case fileOverLimit = "file_over_limit"
    case secretRefused = "secret_refused"
    case storeOperationFailed = "store_operation_failed"
    /// The log of rejected hosts was full.
    case strangerOverLimit = "stranger_over_limit"
}

final class NodeCounters: Sendable {
    private let events = Mutex(Counters<NodeEvent>())
    private let refusedBeacons = Mutex(Counters<BeaconRefusal>())
    private let failedLinks = Mutex(Counters<LinkError.Code>())

    func count(_ event: NodeEvent) { events.withLock { $0.add(event) } }
    func count(_ refusal: BeaconRefusal) { refusedBeacons.withLock { $0.add(refusal) } }
    func count(_ error: LinkError.Code) { failedLinks.withLock { $0.add(error) } }

    var named: [String: UInt64] {
        var all: [String: UInt64] = events.withLock { $0.byName }
        for (name, count) in refusedBeacons.withLock({ $0.byName }) {
            all["beacon_" + name] = count
        }
        for (name, count) in failedLinks.withLock({ $0.byName }) { all["link_" + name] = count }
        return all
    }
}

extension NodeSnapshot {
    /// Counter names with a count of zero, so that their metrics exist before the first event.
    package static let zeroedCounters = [
        Counters<NodeEvent>.zeros, Counters<ContentEvent>.zeros, EngineCounters.zeros,
        Counters<MembershipEvent>.zeros,
        Dictionary(
            uniqueKeysWithValues: BeaconRefusal.allCases.map { ("beacon_\($0.rawValue)", 0) }),
    ].reduce(into: [:]) { all, some in all.merge(some) { $1 } }
}
