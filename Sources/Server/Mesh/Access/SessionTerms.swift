// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshReplication

/// The name, grants and expiry of the read-only session that an operator gives a paired device. The
/// grants and the expiry never exceed those of the operator's own token.
struct SessionTerms: Sendable {
    private static let defaultDays: Int = 30
    private static let daysMax: Int = 365
    /// The lifetime of a session that the browser may not store, and will therefore soon lose. Such
    /// a session must not keep its slot for weeks.
    private static let transientMilliseconds: UInt64 = 12 * 3_600_000
    private static let adminGrants: [String] = ["_operator:r", "*:r", "_sql:r"]

    let name: String
    /// The last grant allows nothing, and only marks the token as a session (`SessionMark`).
    let grants: [AppGrant]
    let expires: UInt64
    /// The token that pairs the device; nil for the admin socket.
    let parent: AppToken?

    /// - Parameters:
    ///   - suffix: makes the name unique.
    ///   - now: milliseconds since 1970.
    init(
        _ request: PairingRequest, by access: Access, isPersistent: Bool, suffix: String,
        now: UInt64
    ) throws {
        guard access.operatorRight != nil, access.session == nil else {
            throw MeshError(.forbidden, "only an operator can pair a device; a session cannot")
        }
        let label: String = try ChildTerms.name(request.name ?? "phone")
        let days: Int = request.days ?? Self.defaultDays
        guard (1...Self.daysMax).contains(days) else {
            throw MeshError(.badToken, "days must be 1 to \(Self.daysMax), not \(days)")
        }
        let parent: AppToken? = access.appToken
        let end: UInt64 =
            now + (isPersistent ? UInt64(days) * 86_400_000 : Self.transientMilliseconds)
        let mark = SessionMark(isPersistent: isPersistent, parentKey: parent?.key)
        let allow: [String] = request.allow ?? parent?.grants.map(Self.readOnly) ?? Self.adminGrants
        name = "\(label)-\(suffix)"
        let wanted: [AppGrant] = try allow.map(Self.readGrant)
        try ChildTerms.require(wanted, for: name, from: parent)
        grants = try wanted + [Self.readGrant(mark.grantText)]
        expires = parent?.limiting(expiry: end) ?? end
        self.parent = parent
    }

    private static func readOnly(_ grant: AppGrant) -> String {
        "\(grant.namespace):r:\(String(decoding: grant.prefix, as: UTF8.self))"
    }

    private static func readGrant(_ text: String) throws -> AppGrant {
        guard let grant = AppGrant(text), grant.right == .read else {
            throw MeshError(.badToken, "'\(text)' is not a read grant, such as orders:r")
        }
        return grant
    }
}
