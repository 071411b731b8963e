// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCore
import MeshReplication
import MeshTrust

/// Finds the dead letters that must be erased with some keys. Bridges keep them as records of their
/// own namespace, which they can delete but not erase.
///
/// A letter that was replayed or discarded no longer says which key it held, although its bytes
/// remain. Nobody needs such letters, so all of them are selected.
struct DeadLetterSearch {
    /// The letters of one scope that fit one erasure.
    struct Batch {
        let matches: ErasurePreview.Matches
        let prefixes: [String]
        /// When the latest was written or deleted. The erasure must end there, because an offline
        /// bridge may since have stored an identical message under a deleted letter's id.
        let latestMs: UInt64
    }

    private static let idLength: Int = 32
    private static let retriesMax: Int = 3
    private static let statusesProbed: Int = 4

    let selection: ErasureSelection
    /// The scopes in which the keys are erased.
    let scopes: [Scope]

    /// Returns the letters, and how many of them are not deleted.
    func run(at client: NodeClient) async throws -> (batches: [Batch], waiting: Int) {
        var batches: [Batch] = []
        var waiting: Int = 0
        for (scope, matches) in try await scopesWithLetters(at: client) {
            let letters: [FeedEvent] = try await letters(in: scope, at: client)
            let prefixes: [String] = letters.flatMap { Self.prefixes(ofLetter: $0.key ?? "") }
            let latestMs: UInt64 = letters.compactMap(\.writtenMs).max() ?? 0
            waiting += letters.count { $0.deleted != true }
            batches += prefixes.chunks(of: Erasure.targetsMax).map {
                Batch(matches: matches, prefixes: Array($0), latestMs: latestMs)
            }
        }
        return (batches, waiting)
    }

    /// A bridge may use any namespace of per-site registers.
    private func scopesWithLetters(at client: NodeClient) async throws
        -> [(Scope, ErasurePreview.Matches)]
    {
        let status = try await client.status()
        let centre: String = status.centre ?? status.site
        // A preview without a site needs every shard, but an erasure at one site does not.
        let sites: [String?] = selection.site == nil ? [nil] : Array(Set([centre, selection.site]))
        var found: [(Scope, ErasurePreview.Matches)] = []
        for policy in try await client.namespaces().namespaces
        where policy.current != false && policy.audience == "site" && policy.merge == "register"
            && policy.name != selection.namespace && !policy.name.hasPrefix("_")
        {
            var previews: [ErasurePreview.Matches] = []
            for site in sites {
                let letters = ErasureSelection(
                    namespace: policy.name, site: site, keys: nil,
                    prefix: ConnectorKeys.deadLetterPrefix)
                previews += try await client.previewErasure(of: letters).scopes
            }
            for matches in previews where matches.keys > 0 {
                // One shop's records cannot reach another shop's bridge.
                guard let scope = Scope(matches.scope), let site = scope.siteName,
                    site == centre || scopes.contains(where: { $0.siteName ?? site == site }),
                    try await Self.hasBridge(in: scope.namespace, site: site, at: client)
                else { continue }
                found.append((scope, matches))
            }
        }
        return found
    }

    /// Outside the default namespace, an application's keys may look like those of letters.
    private static func hasBridge(in namespace: String, site: String, at client: NodeClient)
        async throws -> Bool
    {
        if namespace == ConnectorKeys.defaultNamespace { return true }
        return try await client.list(
            namespace, prefix: ConnectorKeys.statusPrefix, limit: statusesProbed, site: site
        ).records.contains { (try? MeshJSON.decode(ConnectorStatus.self, from: $0.body)) != nil }
    }

    /// A purge, such as that of an earlier erasure, ends a feed that it overtakes.
    private func letters(in scope: Scope, at client: NodeClient) async throws -> [FeedEvent] {
        for _ in 0..<Self.retriesMax {
            do { return try await read(scope, at: client) } catch ClientError.unreachable {}
        }
        return try await read(scope, at: client)
    }

    /// Uses the paged feed, because a list omits deleted keys and the plain feed scans every scope.
    /// The letters are sorted, so that a repeated command signs the same erasure.
    private func read(_ scope: Scope, at client: NodeClient) async throws -> [FeedEvent] {
        let site: String = scope.siteName ?? ""
        let request = FeedRequest(
            namespaces: [scope.namespace], sites: [site], prefix: ConnectorKeys.deadLetterPrefix,
            follow: false)
        var selected: [String: FeedEvent] = [:]
        var missing: [MissingRange] = []
        for try await page in try await client.feed(request) {
            for event in page.events where event.type == .change {
                guard let key = event.key, !Self.prefixes(ofLetter: key).isEmpty else { continue }
                // A deletion without an author reports a removal, such as an earlier erasure.
                let isWanted: Bool =
                    event.deleted == true ? event.author != nil : concernsSelection(event)
                selected[key] = isWanted ? event : nil
            }
            missing = page.missing ?? []
        }
        for shard in missing where (SiteRange(shard.range) ?? .all).contains(site: site) {
            // An erasure at one site needs no other shard, and can be repeated without a match.
            guard let chosen = selection.site, chosen != site else {
                throw Failure("\(shard.message). Nothing was erased")
            }
            Console.warn(
                "repeat this later for the letters in \(scope): \(shard.message)")
        }
        return selected.sortedByKey.map(\.value)
    }

    private func concernsSelection(_ letter: FeedEvent) -> Bool {
        // The bridge reports a letter that cannot be decoded.
        guard let record = try? MeshJSON.decode(DeadLetter.self, from: Data(letter.body)).record,
            record.namespace == selection.namespace,
            selection.site == nil || selection.site == record.site
        else { return false }
        if let prefix = selection.prefix { return record.key.utf8.starts(with: prefix.utf8) }
        return (selection.keys ?? []).contains { $0.utf8.elementsEqual(record.key.utf8) }
    }

    /// The prefixes of a letter's records, or none if `key` is not a letter's. They derive from the
    /// key alone, so that neither a bridge nor a server can get other data erased.
    private static func prefixes(ofLetter key: String) -> [String] {
        let parts: [String] = key.split(separator: "/").map(String.init)
        guard parts.count == 4, parts.allSatisfy({ Name.isValid($0) }), parts[3].count == idLength,
            Hex.decode(parts[3]) != nil
        else {
            return []
        }
        let keys = ConnectorKeys(bridge: parts[1], connector: parts[2])
        return key == keys.deadLetters + parts[3] ? [key, keys.payloadPrefix(parts[3])] : []
    }
}
