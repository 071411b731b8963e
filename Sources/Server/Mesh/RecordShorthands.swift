// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// A key's value, as a program that embeds a node reads it.
public struct MeshValue: Sendable {
    /// The bytes exactly as they were written.
    public let body: [UInt8]
    /// The media type that the writer gave.
    public let contentType: String
    /// Identifies the key's state, for a conditional write.
    public let version: String
    /// The number of other values that were written concurrently with this one.
    public let siblings: Int
    /// The name of the token that wrote this version; nil if it was written without one.
    public let writer: String?
}

/// Shorthands for `records`.
///
/// In a namespace that has records per site, a `site` of nil means this node's site.
extension MeshNode {
    /// Writes a value, and returns once it is durable on this node. Replication starts at once.
    ///
    /// - Parameters:
    ///   - body: at most 64 KiB.
    ///   - key: 1 to 512 bytes, with slashes between its components.
    ///   - version: the version that the key must have; nil for an unconditional write.
    /// - Returns: the key's new version.
    @discardableResult
    public func put(
        _ body: [UInt8], for key: String, in namespace: String, site: String? = nil,
        contentType: String = "application/octet-stream", ifVersion version: String? = nil
    ) async throws(MeshError) -> String {
        var write = MeshWrite.put(body, for: key, in: namespace, contentType: contentType)
        write.allowsAmbiguousKey = true
        return try await writeLocally(write, site: site, ifVersion: version)
    }

    /// Deletes a key by writing a tombstone.
    public func delete(
        _ key: String, in namespace: String, site: String? = nil,
        ifVersion version: String? = nil
    ) async throws(MeshError) {
        _ = try await writeLocally(.delete(key, in: namespace), site: site, ifVersion: version)
    }

    /// Reads a value, blocking the thread; nil if there is none. Prefer `records.get`.
    public func value(
        for key: String, in namespace: String, site: String? = nil
    ) throws(MeshError) -> MeshValue? {
        do {
            guard !namespace.hasPrefix("_") else {
                throw MeshError(refusal: .unknownNamespace(namespace))
            }
            return try records.reader
                .versions(of: try RecordKey(key), in: namespace, site: site, as: .local).value.map {
                    MeshValue(
                        body: $0.body, contentType: $0.contentType, version: $0.version,
                        siblings: $0.siblings, writer: $0.writer)
                }
        } catch { throw MeshError(error) }
    }

    private func writeLocally(
        _ write: MeshWrite, site: String?, ifVersion version: String?
    ) async throws(MeshError) -> String {
        var write = write
        if let version { write.conditions = [version == "*" ? .exists : .matches([version])] }
        let options = MeshWriteOptions(site: site, acknowledgement: .local)
        return try await records.write(write, options: options).versions.first ?? ""
    }
}
