// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Mesh
internal import MeshHTTPServer

/// The limits on connections, memory, feeds and request rate, which all listeners share.
struct APILimits: Sendable {
    /// The total size of the bodies of all requests in progress.
    static let bodyBytes = 64 << 20
    /// Each upload is charged 1 MiB, and one client may use half, so it can run 8 at once. That is
    /// half of `ActiveUploads.countMax`.
    private static let streamedBytes: Int = 16 << 20
    /// File descriptors reserved for 2,048 peer links, the database, content downloads and the
    /// admin socket. At most half of the process's limit is reserved.
    static let reservedDescriptors = 2560
    static let connectionsMax = 6144
    static let feedsMax: Int = 4096
    /// One in this many connection slots is for unauthenticated clients.
    static let anonymousDivisor = 4

    let connections: ConnectionLimiter
    let bodies: Quota
    /// Streamed bodies last long, so they must not use up the quota of other writes.
    let streamedBodies: Quota
    let feeds: Quota
    /// Feeds that end once they have caught up, to which clients fall back when `feeds` is full.
    let polls: Quota
    let rate: RequestRate

    /// - Parameter count: increments a metric whenever a limit is exceeded.
    init(
        requestsPerSecond: Int?, clock: any NodeClock,
        count: @escaping @Sendable (NodeEvent) -> Void
    ) {
        let anonymous = Self.connectionCount / Self.anonymousDivisor
        connections = ConnectionLimiter(
            quota: Quota(total: Self.connectionCount - anonymous) {
                count(.httpConnectionOverLimit)
            },
            anonymousLimit: anonymous, onEviction: { count(.httpStrangerTurnedAway) })
        bodies = Quota(total: Self.bodyBytes) { count(.httpBodyOverLimit) }
        streamedBodies = Quota(total: Self.streamedBytes) { count(.httpBodyOverLimit) }
        feeds = Quota(total: Self.feedsMax) { count(.httpFeedOverLimit) }
        polls = Quota(total: Self.feedsMax) { count(.httpFeedOverLimit) }
        rate = RequestRate(setting: requestsPerSecond, clock: clock) { count(.httpRateOverLimit) }
    }

    /// Each connection is given two descriptors, because it may have a content file open.
    private static var connectionCount: Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return 16 }
        let descriptors = Int(clamping: limit.rlim_cur)
        let reserved = min(reservedDescriptors, descriptors / 2)
        return min(connectionsMax, max(16, (descriptors - reserved) / 2))
    }
}
