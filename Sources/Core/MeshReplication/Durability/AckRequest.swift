// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Asks a peer for a `ReplicaAck` of a log. The article `Acknowledgements` has the layout.
package struct AckRequest: Hashable, Sendable {
    package enum Target: UInt8, Sendable {
        /// The receiver should acknowledge the log itself.
        case receiver = 0
        /// The receiver should obtain an acknowledgement across the WAN: at a site from the centre,
        /// and at the centre from the log's site.
        case remote = 1
    }

    package let log: LogName
    /// The acknowledgement is sent once the log is stored up to this sequence number.
    package let through: UInt64
    package let target: Target

    package init(_ log: LogName, through: UInt64, _ target: Target) {
        self.log = log
        self.through = through
        self.target = target
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 128)
        writer.scope(log.scope)
        writer.author(log.author)
        writer.u64(through)
        writer.u8(target.rawValue)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        log = LogName(scope: try reader.scope(), author: try reader.author())
        through = try reader.sequence()
        guard let target = Target(rawValue: try reader.u8()) else { throw .invalid("whose disk") }
        self.target = target
        try reader.finish()
    }
}
