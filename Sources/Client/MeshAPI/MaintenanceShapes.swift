// SPDX-License-Identifier: Apache-2.0

/// The response of `POST /v1/turn`.
package struct TurnView: Codable, Sendable {
    package var v: Int = meshAPIVersion
    package var granted: Bool
    /// Why the server must not be stopped yet.
    package var reason: String?

    package init(granted: Bool, reason: String?) {
        self.granted = granted
        self.reason = reason
    }
}

/// A server's effective settings, as `meshctl ask SERVER settings` shows them.
package struct SettingsView: Codable, Sendable {
    package struct Entry: Codable, Sendable {
        package var name: String
        /// Nil if the value may hold a secret, or the setting has no fixed default.
        package var value: String?
        /// Such as `default`, `site york` or `/etc/mesh/mesh.yaml:3`.
        package var source: String
        /// The declared value, if it is not the effective one.
        package var declared: String?

        package init(name: String, value: String?, source: String) {
            self.name = name
            self.value = value
            self.source = source
        }
    }

    package var v: Int = meshAPIVersion
    package var status: String
    package var reason: String?
    package var settings: [Entry]

    package init(status: String, reason: String?, settings: [Entry]) {
        self.status = status
        self.reason = reason
        self.settings = settings
    }
}
