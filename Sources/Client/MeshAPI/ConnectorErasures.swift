// SPDX-License-Identifier: Apache-2.0

/// The data that a sink connector exports, and must therefore erase from its external target. It
/// confirms erasures in one receipt record per scope, because there can be thousands of scopes.
package struct ConnectorErasures: Codable, Equatable, Sendable {
    package var namespaces: [String]
    /// An empty list selects all sites.
    package var sites: [String]
    /// The sink has delivered scopes of these namespaces that it no longer selects.
    package var former: [String]

    package init(namespaces: [String], sites: [String], former: [String] = []) {
        (self.namespaces, self.sites, self.former) = (namespaces, sites, former)
    }

    /// - Parameter site: nil for a scope that sites share.
    package func selects(_ namespace: String, site: String?) -> Bool {
        namespaces.contains(namespace) && (sites.isEmpty || site.map(sites.contains) ?? true)
    }

    /// A receipt's key is this prefix and the scope. Its value is the entry `erasures` of that
    /// scope's feed progress.
    package static func receiptPrefix(bridge: String, connector: String) -> String {
        "erased/\(bridge)/\(connector)/"
    }

    /// A key of this prefix and `ERASURE/BRIDGE` marks an erasure that the target has refused. The
    /// bridge comes last, because a standby bridge takes over under another name.
    package static func refusalPrefix(connector: String) -> String { "unerased/\(connector)/" }
}
