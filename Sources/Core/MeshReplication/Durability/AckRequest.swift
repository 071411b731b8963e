// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Asks a peer for a `ReplicaAck` of a log. The article `Acknowledgements` has the layout.
package struct WantMessage: Hashable, Sendable {
    package enum Whose: UInt8, Sendable {
        /// The receiver should acknowledge the log itself.
        case receiver = 0
        /// The receiver should obtain an acknowledgement from a central server.
        case centre = 1
    }

    package let log: LogName
    /// The acknowledgement is sent once the log is stored up to this sequence number.
    package let through: UInt64
    package let whose: Whose

    package init(_ log: LogName, through: UInt64, _ whose: Whose) {
        self.log = log
        self.through = through
        self.whose = whose
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 128)
        writer.scope(log.scope)
        writer.author(log.author)
        writer.u64(through)
        writer.u8(whose.rawValue)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        log = LogName(scope: try reader.scope(), author: try reader.author())
        through = try reader.sequence()
        guard let whose = Whose(rawValue: try reader.u8()) else { throw .invalid("whose disk") }
        self.whose = whose
        try reader.finish()
    }
}
