// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication

/// Validates what a client requests for a child of its token: a delegated token or a session.
enum ChildTerms {
    private static let nameBytesMax: Int = 48

    static func name(_ text: String) throws(MeshError) -> String {
        guard Name.isValid(text), text.utf8.count <= nameBytesMax else {
            throw MeshError(
                .badToken,
                "a name has up to \(nameBytesMax) ASCII letters, digits, '.', '_' or '-', and starts with a letter or digit"
            )
        }
        return text
    }

    /// - Parameter parent: nil for the admin socket, which may pass on anything.
    static func require(_ grants: [AppGrant], for name: String, from parent: AppToken?)
        throws(MeshError)
    {
        // A session needs one more grant for its `SessionMark`.
        guard (1..<AppToken.grantsMax).contains(grants.count) else {
            throw MeshError(.badToken, "the new token needs 1 to \(AppToken.grantsMax - 1) grants")
        }
        for grant in grants where parent?.mayPassOn(grant, to: name) == false {
            throw .denied("passing on \(grant.text)", needs: grant.text)
        }
    }
}

extension Delegation {
    /// - Parameter now: milliseconds since 1970.
    init(
        _ request: DelegationRequest, by parent: AppToken, site: String, defaultName: String,
        now: UInt64
    ) throws {
        guard parent.isValid(at: now) else {
            throw MeshError(.unauthorised, "the token has expired")
        }
        guard request.name == nil || !parent.isInvitation else {
            throw MeshError(.forbidden, "an invitation cannot choose a name; omit it")
        }
        guard request.name == nil || request.previous == nil else {
            throw MeshError(.badToken, "'previous' supplies the name; omit one of the two")
        }
        let name: String = try ChildTerms.name(request.name ?? defaultName)
        let allow: [String] = request.allow ?? parent.grants.filter(Self.mayHold).map(\.text)
        let grants: [AppGrant] = try allow.map { try Self.grant($0, for: name) }
        try ChildTerms.require(grants, for: name, from: parent)
        let ceiling: (seconds: Int, limits: Limits) = parent.delegationCeiling
        let seconds: Int =
            try request.ttl.map { Int(try TimeToLive.parse($0).components.seconds) }
            ?? Self.standardSeconds
        guard seconds <= ceiling.seconds else {
            throw MeshError(.badTTL, "this token allows a ttl of up to \(ceiling.seconds / 3600)h")
        }
        func limit(_ member: String, _ value: Int?, of field: (Limits) -> Int) throws -> Int {
            guard let value else { return field(.standard) }
            let most: Int = field(ceiling.limits)
            if (1...most).contains(value) { return value }
            throw MeshError(
                .badToken, "this token allows a \(member) of 1 to \(most), not \(value)")
        }
        self.init(
            parent: parent.hash, site: site, name: name, grants: grants,
            period: now..<parent.limiting(expiry: now + UInt64(seconds) * 1000),
            limits: Limits(
                bodyBytes: try limit("max_bytes", request.maxBytes, of: \.bodyBytes),
                rate: try limit("rate", request.rate, of: \.rate)))
    }

    private static func grant(_ text: String, for name: String) throws -> AppGrant {
        guard let grant = AppGrant(text)?.naming(name) else {
            throw MeshError(.badToken, "'\(text)' is not a grant, such as orders:a:guests/{name}/")
        }
        guard mayHold(grant) else {
            throw MeshError(
                .forbidden,
                "\(text) cannot be delegated; of the built-in grants, only _content:r and _statements:r can"
            )
        }
        return grant
    }
}
