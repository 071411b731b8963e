// SPDX-License-Identifier: Apache-2.0

/// Narrows a change feed.
public struct FeedOptions: Sendable {
    /// Restricts namespaces that have records per site; nil for all sites that the server holds.
    public var site: String?
    /// Only keys that start with it are reported.
    public var prefix: String
    /// Whether the changes include their values.
    public var values: Bool

    /// Creates options, which by default select everything.
    public init(site: String? = nil, prefix: String = "", values: Bool = true) {
        self.site = site
        self.prefix = prefix
        self.values = values
    }

    /// The continuation of a query string.
    var parameters: String {
        var text: String = site.map { "&site=\(Path.escape($0))" } ?? ""
        if !prefix.isEmpty { text += "&prefix=\(Path.escape(prefix))" }
        if !values { text += "&values=false" }
        return text
    }
}
