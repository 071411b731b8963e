// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Reads and deletes the keys that this server may have to expire.
struct ExpiringKeys: Sendable {
    struct Key: Sendable {
        let name: KeyName
        let etag: String
        let lifetime: KeyLifetime
        /// The site that is first in line to delete the key. Its central servers may do so too.
        let homeSite: String

        var tombstone: WriteRequest {
            var write = Write(Write.Effect.delete, name.key, condition: .matches([etag]))
            write.isExpiry = true
            return WriteRequest(scope: name.scope, writes: [write])
        }
    }

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    /// The keys in one page of the feed whose lifetime may have changed; nil at the feed's end.
    func changed(after position: FeedPosition) throws -> (Set<KeyName>, end: FeedPosition)? {
        let (entries, end) = try store.read {
            try $0.feedWithoutFileParts(after: position, limit: ExpiryQueue.pageSize)
        }
        var names: Set<KeyName> = []
        for entry in entries {
            switch entry {
            case .removed(let name, _): names.insert(name)
            case .added(let scope, let held, _):
                guard held.record.kind == .delete || held.record.lifetime != nil else { continue }
                names.insert(KeyName(scope: scope, key: held.record.key))
            }
        }
        return end == position ? nil : (names.filter { !$0.scope.isBuiltIn }, end)
    }

    /// Returns nil if the key does not expire, or if that is up to another site.
    func key(named name: KeyName) throws -> Key? {
        guard let state = try store.read({ try $0.state(of: name) }), let lifetime = state.lifetime
        else { return nil }
        let ownTicket: Ticket = store.identity.certificate.ticket
        let homeSite: String
        // A key in a site's scope has that site as its home. If several sites share the scope, as
        // the centre's shards share their default site, the home is the site of the key's writer.
        if case .site(let site) = name.scope.audience,
            !ownTicket.isCentral || site != ownTicket.defaultSite
        {
            homeSite = site
        } else {
            let writer: Certificate? = try store.certificates.latest(of: lifetime.dot.author.node)
            homeSite = writer?.ticket.site ?? ownTicket.site
        }
        guard homeSite == ownTicket.site || ownTicket.serves(site: homeSite) else { return nil }
        return Key(name: name, etag: state.etag, lifetime: lifetime, homeSite: homeSite)
    }

    func key(of timer: ExpiryTimer) throws -> Key? {
        let log = LogName(scope: timer.scope, author: timer.dot.author)
        let sequence: UInt64 = timer.dot.sequence
        let row: StoredRow? = try store.read { try $0.rows(of: log, in: sequence...sequence) }.first
        return try row.flatMap {
            try key(named: KeyName(scope: timer.scope, key: $0.version.record.key))
        }
    }

    /// Writes a tombstone for each key that is unchanged since it was read. Each key has its own
    /// request, so that a renewed key fails alone. The store still commits the requests together.
    func expire(_ keys: [Key]) async -> [(KeyName, StoreError?)] {
        await withTaskGroup(of: (KeyName, StoreError?).self) { group in
            for key in keys { group.addTask { (key.name, await delete(key)) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    private func delete(_ key: Key) async -> StoreError? {
        do throws(StoreError) {
            _ = try await writer.write(key.tombstone)
            return nil
        } catch { return error }
    }
}
