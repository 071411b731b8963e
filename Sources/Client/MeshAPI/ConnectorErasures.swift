// SPDX-License-Identifier: Apache-2.0

/// Says which erasures concern a sink's target. The receipts are separate records, because a sink
/// can follow thousands of scopes.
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

    /// This prefix and a scope make the key of a receipt, which is the entry `erasures` of that
    /// scope's feed progress.
    package static func receiptPrefix(bridge: String, connector: String) -> String {
        "erased/\(bridge)/\(connector)/"
    }

    /// This prefix and `ERASURE/BRIDGE` make a key that excepts an erasure from the receipts. The
    /// bridge comes last, because a standby inherits the progress under another name.
    package static func refusalPrefix(connector: String) -> String { "unerased/\(connector)/" }
}
