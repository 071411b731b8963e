// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Derives stable identifiers by hashing.
package enum Fingerprint {
    /// 32 hexadecimal digits that depend on every field and on the boundaries between them.
    package static func of(_ fields: [String], body: [UInt8] = []) -> String {
        let head = fields.map { "\($0.utf8.count):\($0)" }.joined()
        return Hex.encode(Blake2b.hash(Array(head.utf8) + [0] + body).bytes.array.prefix(16))
    }
}

/// Identifies a bridge by its mesh, site and name, and derives the names that it uses elsewhere.
package struct BridgeIdentity: Sendable {
    package let meshID: String
    package let site: String
    package let bridge: String

    package init(meshID: String, site: String, bridge: String) {
        self.meshID = meshID
        self.site = site
        self.bridge = bridge
    }

    /// The start of the CloudEvents `source` of every event of this mesh.
    package var eventSource: String { "holdfast://\(meshID)/" }

    /// The origin tag on a source's writes. It differs between sites that share a configuration.
    package func origin(of source: String) -> String {
        // An origin may have 63 characters: 46 of the name, a hyphen and 16 of the hash.
        String(source.prefix(46)) + "-" + Fingerprint.of([site, bridge, source]).prefix(16)
    }

    /// Identifies a connector to its broker, as a client, consumer or group.
    package func clientName(of connector: String) -> String {
        "meshbridge-\(connector)-" + Fingerprint.of([meshID, site, bridge, connector]).prefix(12)
    }
}
