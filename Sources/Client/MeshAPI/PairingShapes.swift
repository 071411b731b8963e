// SPDX-License-Identifier: Apache-2.0

/// The body of `POST /v1/pairings`.
package struct PairingRequest: Codable, Sendable {
    /// The start of the session's name.
    package var name: String?
    /// Read grants that replace the default, which is all that the caller may read.
    package var allow: [String]?
    /// The lifetime of the session.
    package var days: Int?
    package var linkSeconds: Int?
    /// The URL at which the phone reaches the server.
    package var url: String?

    package init() {}
}

/// The read-only session of a paired device.
package struct SessionView: Codable, Sendable {
    package var name: String
    package var allow: [String]
    package var expiresMs: UInt64
    /// The name of the token that paired it; nil for the admin socket.
    package var pairedBy: String?
    /// Whether a browser may store it.
    package var persistent: Bool

    package init(
        name: String, allow: [String], expiresMs: UInt64, pairedBy: String?, persistent: Bool
    ) {
        (self.name, self.allow, self.expiresMs) = (name, allow, expiresMs)
        (self.pairedBy, self.persistent) = (pairedBy, persistent)
    }
}

/// The response to `GET /v1/pairings`.
package struct SessionsView: Codable, Sendable {
    package var v: Int = meshAPIVersion
    package var sessions: [SessionView]

    package init(sessions: [SessionView]) { self.sessions = sessions }
}

/// What a server promises for a pairing code, of which it knows only the hash.
package struct PairingOffer: Codable, Sendable {
    package var session: SessionView
    /// Where a phone may reach the server, with the likeliest first.
    package var origins: [String]
    package var linkSeconds: Int

    package init(session: SessionView, origins: [String], linkSeconds: Int) {
        self.session = session
        self.origins = origins
        self.linkSeconds = linkSeconds
    }
}

/// The response to `POST /v1/pairings`.
package struct PairingView: Codable, Sendable {
    package struct Link: Codable, Sendable {
        package var url: String
        /// The rows of the QR code with its quiet zone: `1` is dark and `0` is light.
        package var qr: [String]

        package init(url: String, qr: [String]) { (self.url, self.qr) = (url, qr) }
    }

    package var v: Int = meshAPIVersion
    /// The session that the link will start.
    package var session: SessionView
    /// The same code at each address of the server, with the likeliest first.
    package var links: [Link]
    package var linkSeconds: Int

    package init(session: SessionView, links: [Link], linkSeconds: Int) {
        (self.session, self.links, self.linkSeconds) = (session, links, linkSeconds)
    }
}
