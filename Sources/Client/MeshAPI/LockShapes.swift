// SPDX-License-Identifier: Apache-2.0

/// What a locked server says about itself.
public struct LockView: Codable, Sendable {
    /// `meshAPIVersion`.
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

/// A one-time code, as a keeper issues it and as a locked server takes it.
package struct UnlockCodeBody: Codable, Sendable {
    package let code: String

    package init(code: String) { self.code = code }
}
