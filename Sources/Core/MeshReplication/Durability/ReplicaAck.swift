// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A replica's acknowledgement that a range of a log is on its disk.
///
/// It is signed, so that a relay cannot forge it. The article `Acknowledgements` has the layout.
package struct ReplicaAck: Hashable, Sendable {
    package let holder: NodeID
    package let log: LogName
    /// Each record in the range either arrived intact or had been superseded by its own author.
    package let range: StoredRange
    package let signature: Signature

    package init(of log: LogName, _ range: StoredRange, key: SigningKey, mesh: MeshID) {
        holder = key.publicKey.node
        self.log = log
        self.range = range
        let body = Self.body(holder, log, range: range)
        signature = key.sign(body, for: .holding, in: mesh)
    }

    private static func body(_ holder: NodeID, _ log: LogName, range: StoredRange) -> [UInt8] {
        var writer = WireWriter(reserving: 256)
        writer.append(holder)
        writer.scope(log.scope)
        writer.author(log.author)
        writer.u64(range.after)
        writer.u64(range.through)
        writer.append(range.commit)
        return writer.bytes
    }

    package var encoded: [UInt8] {
        Self.body(holder, log, range: range) + signature.bytes
    }

    /// Does not check the signature; call `isAuthentic` for that.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        holder = try reader.bytes32()
        log = LogName(scope: try reader.scope(), author: try reader.author())
        range = StoredRange(
            after: try reader.sequence(orZero: true), through: try reader.sequence(),
            commit: try reader.bytes32())
        guard range.after < range.through else { throw .invalid("end of the log") }
        signature = try reader.signature()
        try reader.finish()
    }

    /// Verifies the signature. The holder's key must have been validated with its certificate.
    package func isAuthentic(in mesh: MeshID) -> Bool {
        VerifyingKey(holder).verify(
            signature, of: Self.body(holder, log, range: range), for: .holding, in: mesh)
    }
}
