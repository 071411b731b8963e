// SPDX-License-Identifier: Apache-2.0

/// The status of a locked server, which is waiting for the key to its encrypted records.
public struct LockView: Codable, Sendable {
    /// The API version.
    public var v: Int = meshAPIVersion
    /// The server's name.
    public var node: String
    /// Its site.
    public var site: String
    /// Its node ID, in hexadecimal.
    public var id: String
    /// False once it has its key.
    public var locked: Bool = true
    /// The digits for which an operator issues a code; nil if no code can unlock the server.
    public var challenge: String?
    /// Why there is no challenge.
    public var reason: String?

    package init(node: String, site: String, id: String) {
        (self.node, self.site, self.id) = (node, site, id)
    }
}

/// A one-time code, which a key escrow server issues and a locked server accepts.
package struct UnlockCodeBody: Codable, Sendable {
    package let code: String

    package init(code: String) { self.code = code }
}
