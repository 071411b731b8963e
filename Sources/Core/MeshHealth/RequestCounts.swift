// SPDX-License-Identifier: Apache-2.0

/// Counts the API requests and failures of each client during one interval of `RequestWatch`.
package struct RequestCounts: Sendable {
    /// The reads or the writes of one client.
    package struct ClientTraffic: Hashable, Sendable {
        /// The token's name; empty for a local client without one, and nil if unauthenticated.
        let token: String?
        let isWrite: Bool

        /// All unauthenticated reads and writes are counted together.
        package init(token: String?, isWrite: Bool) {
            self.token = token
            self.isWrite = isWrite && token != nil
        }
    }

    struct Sender: Hashable {
        let traffic: ClientTraffic
        let host: String
    }

    struct ClientFailureKind: Hashable {
        let traffic: ClientTraffic
        /// The API error code; nil for a slow response.
        let cause: String?
    }

    struct Failures {
        var count: Int = 0
        var hosts: Set<String> = []
        var token: String?
        var namespace: String?
    }

    /// A full table takes no new entries, but keeps counting for those that it has.
    static let entriesMax: Int = 1024

    private(set) var requests: [Sender: Int] = [:]
    private(set) var failures: [ClientFailureKind: Failures] = [:]

    package init() {}

    /// Counts a request with any outcome. Unauthenticated hosts share one entry, so that they
    /// cannot fill the table.
    package mutating func count(_ traffic: ClientTraffic, from host: String, times: Int = 1) {
        let sender = Sender(traffic: traffic, host: traffic.token == nil ? "" : host)
        guard requests.count < Self.entriesMax || requests[sender] != nil else { return }
        requests[sender, default: 0] += times
    }

    /// Records that an already counted request failed: it was refused, or slow if `cause` is nil.
    package mutating func countFailure(
        _ traffic: ClientTraffic, from host: String, cause: String?, token: String?,
        namespace: String?
    ) {
        let kind = ClientFailureKind(traffic: traffic, cause: cause)
        guard traffic.token == nil || requests[Sender(traffic: traffic, host: host)] != nil else {
            return
        }
        var entry: Failures = failures.removeValue(forKey: kind) ?? Failures()
        entry.count += 1
        if entry.hosts.count < Self.entriesMax { entry.hosts.insert(host) }
        entry.token = token
        entry.namespace = namespace
        if failures.count < Self.entriesMax { failures[kind] = entry }
    }
}
