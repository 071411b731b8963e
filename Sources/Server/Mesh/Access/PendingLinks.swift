// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication

/// The unused pairing links (one-time URLs that sign a device in), by the hash of their code.
///
/// All times are uptimes, so a step of the wall clock neither ends nor extends a link.
struct PendingLinks: Sendable {
    private struct Link {
        let terms: SessionTerms
        let deadline: Duration
        var isClaimed: Bool = false
    }

    /// Both limits count sessions and links together, so a valid link always finds a slot.
    private static let perSiteMax: Int = 256
    private static let perTokenMax: Int = 32

    private var links: [Digest: Link] = [:]

    mutating func add(
        _ terms: SessionTerms, as hash: Digest, lasting lifetime: Duration,
        existingSessions sessions: [SessionMark], now: Duration
    ) throws {
        links = links.filter { now < $0.value.deadline }
        let parents: [String?] = sessions.map(\.parentKey) + links.values.map(\.terms.parent?.key)
        if parents.count >= Self.perSiteMax { throw Self.full("the site", Self.perSiteMax) }
        if let key = terms.parent?.key, parents.count(where: { $0 == key }) >= Self.perTokenMax {
            throw Self.full("this token", Self.perTokenMax)
        }
        links[hash] = Link(terms: terms, deadline: now + lifetime)
    }

    /// Reserves a link for one caller, who must then `release` or `remove` it.
    mutating func claim(_ hash: Digest, now: Duration) -> SessionTerms? {
        guard let link = links[hash], !link.isClaimed, now < link.deadline else { return nil }
        links[hash]?.isClaimed = true
        return link.terms
    }

    mutating func release(_ hash: Digest) { links[hash]?.isClaimed = false }

    mutating func remove(_ hash: Digest) { links[hash] = nil }

    /// - Returns: whether a link matched.
    mutating func cancel(where matches: (SessionTerms) -> Bool) throws -> Bool {
        guard let (hash, link) = links.first(where: { matches($0.value.terms) }) else {
            return false
        }
        if link.isClaimed { throw MeshError(.busy, "a device is using this link now; try again") }
        remove(hash)
        return true
    }

    private static func full(_ owner: String, _ limit: Int) -> MeshError {
        MeshError(
            .limit,
            "\(owner) has \(limit) sessions and unused links, which is the limit; revoke a session or let a link expire"
        )
    }
}
