// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What the writer of a bundle holds, so that the next bundle back can leave it out.
package struct BundleFrontier: Equatable, Sendable {
    private static let logsMax: Int = 200_000
    private static let manifestsMax: Int = 65_536

    /// Zero while the server lacks the root document's allowlist.
    package var rootVersion: UInt32 = 0
    /// Whether the server's first fill is over, so that it needs no listings.
    package var isFilled: Bool = false
    package var logs: [LogName: UInt64] = [:]
    /// The releases whose files are all stored.
    package var manifests: Set<Digest> = []

    package init() {}

    package var fits: Bool { logs.count <= Self.logsMax && manifests.count <= Self.manifestsMax }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u32(rootVersion)
        writer.u8(isFilled ? 1 : 0)
        writer.count(manifests.count)
        for manifest in manifests.sorted() { writer.append(manifest) }
        writer.count(logs.count)
        var previous: LogName?
        for (log, end) in logs.sorted(by: { $0.key < $1.key }) {
            // A server begins new logs at each reboot, so most differ only in their generation.
            if log.scope == previous?.scope, log.author.node == previous?.author.node {
                writer.u8(0)
                writer.u64(log.author.generation.value)
            } else {
                writer.u8(1)
                writer.scope(log.scope)
                writer.author(log.author)
            }
            writer.varint(end)
            previous = log
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        rootVersion = try reader.u32()
        isFilled = try reader.u8() == 1
        for _ in 0..<(try reader.count("manifests", limit: Self.manifestsMax)) {
            manifests.insert(try reader.bytes32())
        }
        var previous: LogName?
        for _ in 0..<(try reader.count("logs", limit: Self.logsMax)) {
            let log: LogName
            if try reader.u8() == 0, let previous {
                let author = Author(
                    node: previous.author.node, generation: WriterGeneration(try reader.u64()))
                log = LogName(scope: previous.scope, author: author)
            } else {
                log = LogName(scope: try reader.scope(), author: try reader.author())
            }
            logs[log] = UInt64(try reader.count("frontier", limit: Int(Dot.sequenceMax)))
            previous = log
        }
        guard encoded == bytes else { throw .invalid("encoding of the frontier") }
    }
}
