// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// Marks a token as a session: a read-only token that an operator gives to a device by pairing it.
///
/// It is stored as a grant that allows nothing, so older servers read an ordinary token.
package struct SessionMark: Sendable {
    static let namespace: String = "_session"

    /// Whether a browser may store the session.
    package let isPersistent: Bool
    /// The record key of the operator's token that paired the device; nil for the admin socket.
    let parentKey: String?

    init(isPersistent: Bool, parentKey: String?) {
        (self.isPersistent, self.parentKey) = (isPersistent, parentKey)
    }

    init?(of token: AppToken) {
        guard let grant = token.grants.last, grant.namespace == Self.namespace else { return nil }
        let parts: [Substring] = String(decoding: grant.prefix, as: UTF8.self).split(separator: ":")
        isPersistent = parts.first == "persistent"
        parentKey = parts.dropFirst().first.map { String($0) }
    }

    var grantText: String {
        "\(Self.namespace):r:\(isPersistent ? "persistent" : "transient")"
            + (parentKey.map { ":" + $0 } ?? "")
    }
}

extension Access {
    /// Set if the client is a paired device.
    package var session: SessionMark? { appToken.flatMap { SessionMark(of: $0) } }

    var appToken: AppToken? { if case .token(let token) = self { token } else { nil } }
}
