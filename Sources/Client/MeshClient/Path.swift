// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics

/// Builds the percent-encoded parts of a request's path and query.
enum Path {
    static func escape(_ text: some StringProtocol) -> String {
        PercentEncoding.encode(String(text))
    }

    /// The query string that selects a site, if one is given.
    static func site(_ site: String?) -> String {
        site.map { "?site=\(escape($0))" } ?? ""
    }

    static func path(ofStatement name: String, _ values: [(String, String)]) -> String {
        let all = values.map { "\(escape($0))=\(escape($1))" }.joined(separator: "&")
        return "/v1/statements/\(escape(name))" + (all.isEmpty ? "" : "?\(all)")
    }
}
