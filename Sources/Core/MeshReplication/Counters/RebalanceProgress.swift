// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How far a server has checked that a scope's counters have their rights spread over the site.
///
/// A counter that needed no transfer needs none until it gets a new cell, a server joins, or one
/// inherits rights. A later scan therefore skips the records up to `cursors`.
package struct RebalanceProgress: Sendable {
    /// By log, the last sequence number that was checked. Generations are random, so each names
    /// one log; a collision would only leave some rights to be fetched when a sale needs them.
    package var cursors: [WriterGeneration: UInt64] = [:]
    /// Whether one of the servers was absent during this scan, which must then not be saved.
    package private(set) var isPartial: Bool = false
    private var servers: Set<UInt64> = []
    private var successors: [UInt64: UInt64] = [:]

    package init() {}

    /// Starts again, unless the checks so far also hold for these receivers and successors.
    package mutating func prepare(for spread: RightsSpread, succession: RightsSuccession) {
        let sharers: Set<UInt64> = spread.sharers
        if !sharers.isSubset(of: servers) || succession.successors != successors {
            self = RebalanceProgress()
            servers = sharers
            successors = succession.successors
        }
        if sharers != servers { isPartial = true }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.count(servers.count)
        for server in servers.sorted() { writer.u64(server) }
        writer.count(successors.count)
        for (former, successor) in successors.sorted(by: { $0.key < $1.key }) {
            writer.u64(former)
            writer.u64(successor)
        }
        for (generation, sequence) in cursors.sorted(by: { $0.key < $1.key }) {
            writer.u64(generation.value)
            writer.varint(sequence)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        for _ in 0..<(try reader.count("servers", limit: bytes.count)) {
            servers.insert(try reader.u64())
        }
        for _ in 0..<(try reader.count("successors", limit: bytes.count)) {
            let former: UInt64 = try reader.u64()
            successors[former] = try reader.u64()
        }
        while reader.left > 0 {
            let generation = WriterGeneration(try reader.u64())
            cursors[generation] = try reader.varint()
        }
    }
}
