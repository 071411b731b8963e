// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Mesh
internal import MeshHTTPServer

/// The limits of the API.
struct APILimits: Sendable {
    /// Bytes of bodies of all requests that are not answered yet.
    static let bodyBytes = 64 << 20
    /// An upload is charged 1 MiB, so one client gets half of `ActiveUploads.countMax`.
    private static let streamedBytes: Int = 16 << 20
    /// Descriptors for 2,048 links, the database, the content that is fetched, and the admin
    /// socket; half of all where there are fewer.
    static let descriptorsKept = 2560
    /// Most connections of apps, however many descriptors there are.
    static let connectionsMax = 6144
    /// Of so many connections one may be of somebody who has not shown yet who it is.
    static let strangersPart = 4

    let connections: Connections
    let bodies: Allowance
    /// Streamed bodies last long, so they must not use up the allowance of other writes.
    let streamedBodies: Allowance
    let feeds: Allowance
    let rate: RequestRate

    /// - Parameter count: counts, by name, where a limit bites.
    init(requestsPerSecond: Int?, count: @escaping @Sendable (NodeEvent) -> Void) {
        let strangers = Self.connectionCount / Self.strangersPart
        connections = Connections(
            known: Allowance(total: Self.connectionCount - strangers) {
                count(.httpConnectionOverLimit)
            },
            strangers: strangers, turnedAway: { count(.httpStrangerTurnedAway) })
        bodies = Allowance(total: Self.bodyBytes) { count(.httpBodyOverLimit) }
        streamedBodies = Allowance(total: Self.streamedBytes) { count(.httpBodyOverLimit) }
        feeds = Allowance(total: ChangeHub.waitersMax) { count(.httpFeedOverLimit) }
        rate = RequestRate(setting: requestsPerSecond) { count(.httpRateOverLimit) }
    }

    /// A connection may have a file of content open.
    private static var connectionCount: Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return 16 }
        let descriptors = Int(clamping: limit.rlim_cur)
        let kept = min(descriptorsKept, descriptors / 2)
        return min(connectionsMax, max(16, (descriptors - kept) / 2))
    }
}
