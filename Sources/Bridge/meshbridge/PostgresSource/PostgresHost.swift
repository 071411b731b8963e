// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBasics

/// One of the servers that a connection URL lists.
struct PostgresHost: Sendable {
    let name: String
    /// Connects to this server alone, even if it is a replica.
    let url: String

    static func all(in url: String) -> [PostgresHost] {
        let lists: [String: [String]] = addressLists(in: url)
        let count: Int = lists.values.map(\.count).max() ?? 1
        let separator: String =
            url.last == "?" || url.last == "&" ? "" : url.contains("?") ? "&" : "?"
        return (0..<count).map { index in
            // A single port applies to every host, and a later parameter overrides an earlier one.
            let own: [String: String] = lists.mapValues { $0[min(index, $0.count - 1)] }
            let query: String = own.map { "&\($0)=\(PercentEncoding.encode($1))" }.joined()
            let parts: [String] = [
                own["host"] ?? own["hostaddr"] ?? "the default host", own["port"] ?? "",
            ]
            return PostgresHost(
                name: parts.filter { !$0.isEmpty }.joined(separator: ":"),
                url: "\(url)\(separator)target_session_attrs=any\(query)")
        }
    }

    /// A malformed URL has no lists, and the attempt to connect then says what is wrong with it.
    private static func addressLists(in url: String) -> [String: [String]] {
        guard let options = PQconninfoParse(url, nil) else { return [:] }
        defer { PQconninfoFree(options) }
        var lists: [String: [String]] = [:]
        for option in sequence(first: options, next: { $0 + 1 }) {
            guard let keyword = option.pointee.keyword.map({ String(cString: $0) }) else { break }
            guard ["host", "hostaddr", "port"].contains(keyword), let value = option.pointee.val
            else { continue }
            lists[keyword] = String(cString: value)
                .split(separator: ",", omittingEmptySubsequences: false).map(String.init)
        }
        return lists
    }
}
