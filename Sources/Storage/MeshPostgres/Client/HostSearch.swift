// SPDX-License-Identifier: Apache-2.0

/// Connects to the primary among the hosts of a URL.
///
/// libpq trusts the `in_hot_standby` that a host reports at login. PgBouncer repeats that value
/// from a cache after a promotion, so each host is asked with a query instead.
struct HostSearch {
    private static let listKeywords: [String] = ["host", "hostaddr", "port"]
    /// The conditions that reject a host, by `target_session_attrs`.
    private static let rejections: [String: SQL] = [
        "primary": "pg_is_in_recovery()",
        "read-write": "current_setting('transaction_read_only')::boolean",
    ]

    private let options: [String: String]
    private let timeout: Int32?

    init(_ settings: PostgresSettings) throws(PostgresFailure) {
        options = try settings.connectionOptions()
        timeout = settings.failoverSeconds
    }

    func connect() throws(PostgresFailure) -> Connection {
        guard let rejection: SQL = Self.rejections[options["target_session_attrs"] ?? ""] else {
            return try Connection(options)
        }
        var reasons: [String] = []
        for host in hosts {
            let name: String = Self.listKeywords.compactMap { host[$0] }.joined(separator: ":")
            do {
                let connection = try Connection(host)
                let rows = try connection.run(["SELECT \(rejection)"], firstResultSeconds: timeout)
                if rows.first?.first?.only.bool == false { return connection }
                reasons.append("\(name): the server is a replica or read-only")
            } catch { reasons.append("\(name): \(error.message)") }
        }
        throw PostgresFailure(.disconnected, reasons.joined(separator: "; "))
    }

    /// The options for each host. libpq searches itself if the URL names no host, and rejects
    /// lists of different lengths.
    private var hosts: [[String: String]] {
        let lists: [String: [Substring]] = options.filter { Self.listKeywords.contains($0.key) }
            .mapValues { $0.split(separator: ",", omittingEmptySubsequences: false) }
        guard let count: Int = (lists["host"] ?? lists["hostaddr"])?.count,
            lists.allSatisfy({ $1.count == count || $0 == "port" && $1.count == 1 })
        else { return [options] }
        return (0..<count).map { index in
            var host: [String: String] = options
            host["target_session_attrs"] = "any"
            for (keyword, list) in lists { host[keyword] = String(list[index % list.count]) }
            return host
        }
    }
}
