// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// The records that carry one site's TLS certificates and renewals. Readers verify their bodies.
///
/// Every method may read the database.
package struct TLSRecords: Sendable {
    private static let contentType: String = "application/vnd.mesh.tls-certificates"

    let writer: StoreWriter
    let site: String

    var scope: Scope { CopyCodec.statusScope(at: site) }

    /// A server's certificates. Versions that other servers wrote to its key are ignored.
    func certificates(of node: NodeID) throws -> [UInt8]? {
        try versions(of: Self.key(of: node)).first { $0.dot.author.node == node }?.record.body
    }

    func advertisesHTTPS(_ node: NodeID) throws -> Bool {
        try versions(of: AppAddresses.key(of: node))
            .compactMap { try? AppAddresses(decoding: $0.record.body) }
            .flatMap(\.urls).contains { $0.hasPrefix("https://") }
    }

    /// Publishes this server's certificates, unless they are unchanged. Nil withdraws them.
    package func publish(_ body: [UInt8]?) async throws {
        let node: NodeID = writer.reader.identity.certificate.node
        guard try certificates(of: node) != body else { return }
        try await write(body, to: Self.key(of: node))
    }

    /// The renewals of the certificate with this fingerprint; several after concurrent writes.
    package func renewals(of fingerprint: [UInt8]) throws -> [[UInt8]] {
        try versions(of: Self.key(ofRenewal: fingerprint)).map(\.record.body)
    }

    package func setRenewal(_ body: [UInt8], of fingerprint: [UInt8]) async throws {
        try await write(body, to: Self.key(ofRenewal: fingerprint))
    }

    private static func key(of node: NodeID) throws -> RecordKey {
        try RecordKey("tls/server/\(node)")
    }

    private static func key(ofRenewal fingerprint: [UInt8]) throws -> RecordKey {
        try RecordKey("tls/renewal/\(Hex.encode(fingerprint))")
    }

    func versions(of key: RecordKey) throws -> [StoredVersion] {
        try writer.reader.get(key, in: scope)?.versions.filter { !$0.record.body.isEmpty } ?? []
    }

    func write(_ body: [UInt8]?, to key: RecordKey) async throws {
        let write: Write =
            body.map { Write(.put, key, contentType: Self.contentType, body: $0) }
            ?? Write(.delete, key)
        try await writer.write([write], in: scope)
    }
}
