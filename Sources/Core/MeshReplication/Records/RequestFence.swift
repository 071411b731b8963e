// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Asks a server never to apply a request that another server has refused. The refusal is final
/// only once no server can apply an earlier attempt. See the article `RecordFormat`.
package struct RequestFence: Hashable, Sendable {
    /// Why the request was refused. Later attempts are refused for the same reason.
    package enum Reason: UInt8, Sendable {
        /// The request would take a bounded counter below zero.
        case floor = 1
        case precondition, exists
    }

    private static let scopesMax: Int = 16

    /// See `RequestInfo.id`.
    package let requestID: [UInt8]
    package let fingerprint: RequestFingerprint
    package let reason: Reason
    /// The scopes to which the request writes.
    package let scopes: [Scope]

    package init(
        requestID: [UInt8], fingerprint: RequestFingerprint, reason: Reason, scopes: [Scope]
    ) {
        (self.requestID, self.fingerprint) = (requestID, fingerprint)
        (self.reason, self.scopes) = (reason, scopes)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(requestID)
        writer.u64(fingerprint.bits)
        writer.u8(reason.rawValue)
        writer.count(scopes.count)
        for scope in scopes { writer.scope(scope) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        requestID = try reader.take(RequestInfo.byteCount)
        fingerprint = RequestFingerprint(bits: try reader.u64())
        guard let reason = Reason(rawValue: try reader.u8()) else { throw .invalid("reason") }
        self.reason = reason
        let count: Int = try reader.count("scopes", limit: Self.scopesMax)
        guard count > 0 else { throw .invalid("scopes") }
        scopes = try (0..<count).map { _ throws(WireError) in try reader.scope() }
        try reader.finish()
    }
}
