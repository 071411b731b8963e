// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The part of a ticket file with which a server can serve its site before it reaches the mesh.
package struct Provisioning: Equatable, Sendable {
    /// The limit on `encoded`, with which the longest ticket file stays under 128 KiB.
    package static let byteCountMax: Int = 24_576

    /// The signed changes that applied to the server when the ticket was issued.
    package let changes: [FleetChange]
    /// A private key and its TLS certificate in PEM; empty if the ticket has none.
    package let tls: [UInt8]

    package init(changes: [FleetChange], tls: [UInt8]) {
        self.changes = changes
        self.tls = tls
    }

    /// Verifies the changes, and leaves out those whose signing key has been retired since.
    package init(decoding bytes: [UInt8], root: RootDocument) throws(TrustError) {
        var documents: [[UInt8]] = []
        do throws(WireError) {
            var reader = WireReader(bytes)
            tls = try reader.medium("TLS key", limit: Self.byteCountMax)
            while reader.left > 0 {
                documents.append(try reader.medium("fleet change", limit: FleetChange.byteCountMax))
            }
        } catch { throw .malformed("provisioning", error) }
        var all: [FleetChange] = []
        for bytes in documents { all.append(try FleetChange(decoding: bytes, root: root)) }
        changes = all.filter { $0.isValid(under: root) }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.medium(tls)
        for change in changes { writer.medium(change.encoded) }
        return writer.bytes
    }
}
