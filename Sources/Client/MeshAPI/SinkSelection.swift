// SPDX-License-Identifier: Apache-2.0

/// The data that a sink connector exports, and must therefore erase from its external target.
///
/// The sink reports this selection in its status. It confirms erasures separately, in one receipt
/// record per scope, because there can be thousands of scopes.
package struct SinkSelection: Codable, Equatable, Sendable {
    package var namespaces: [String]
    /// An empty list selects all sites.
    package var sites: [String]
    /// Namespaces with scopes that the sink exported earlier but no longer selects.
    package var former: [String]

    package init(namespaces: [String], sites: [String], former: [String] = []) {
        (self.namespaces, self.sites, self.former) = (namespaces, sites, former)
    }

    /// - Parameter site: nil for a scope that sites share.
    package func selects(_ namespace: String, site: String?) -> Bool {
        namespaces.contains(namespace) && (sites.isEmpty || site.map(sites.contains) ?? true)
    }

    /// A receipt has the key `erased/BRIDGE/CONNECTOR/SCOPE`. Its value is an `ErasureProgress` as
    /// text: the count and checksum of the erasures that the sink has delivered.
    package static func receiptPrefix(bridge: String, connector: String) -> String {
        "erased/\(bridge)/\(connector)/"
    }

    /// The key `unerased/CONNECTOR/ERASURE_ID/BRIDGE` marks an erasure that the target has refused.
    /// The bridge comes last, because a standby bridge takes over under another name.
    package static func refusalPrefix(connector: String) -> String { "unerased/\(connector)/" }
}
