// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCore
import MeshReplication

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
    private static let statusesProbed: Int = 4

    let selection: ErasureSelection
    /// The scopes in which the keys are erased.
    let scopes: [Scope]

    /// Returns the letters, and how many of them are not deleted.
    func run(at client: NodeClient) async throws -> (batches: [Batch], waiting: Int) {
        var batches: [Batch] = []
        var waiting: Int = 0
        for (scope, matches) in try await scopesWithLetters(at: client) {
            let letters: [RecordView] = try await letters(in: scope, at: client)
            let prefixes: [String] = letters.flatMap { Self.prefixes(ofLetter: $0.key) }
            let latestMs: UInt64 = letters.map(\.writtenMs).max() ?? 0
            waiting += letters.count { !$0.deleted }
            batches += stride(from: 0, to: prefixes.count, by: Erasure.targetsMax).map {
                Batch(
                    matches: matches, prefixes: Array(prefixes[$0...].prefix(Erasure.targetsMax)),
                    latestMs: latestMs)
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
                    try await Self.hasBridge(scope, at: client)
                else { continue }
                found.append((scope, matches))
            }
        }
        return found
    }

    /// Outside the default namespace, an application's keys may look like those of letters.
    private static func hasBridge(_ scope: Scope, at client: NodeClient) async throws -> Bool {
        if scope.namespace == ConnectorKeys.defaultNamespace { return true }
        return try await client.list(
            scope.namespace, prefix: ConnectorKeys.statusPrefix, limit: statusesProbed,
            site: scope.siteName
        ).records.contains { (try? MeshJSON.decode(ConnectorStatus.self, from: $0.body)) != nil }
    }

    /// Reads the change feed, because a list omits deleted keys. The letters are sorted, so that a
    /// repeated command signs the same erasure.
    private func letters(in scope: Scope, at client: NodeClient) async throws -> [RecordView] {
        let lines: FeedLines = try await client.changes(
            namespace: scope.namespace, follow: false,
            options: FeedOptions(site: scope.siteName, prefix: ConnectorKeys.deadLetterPrefix))
        var selected: [String: RecordView] = [:]
        for try await case .change(let letter) in lines
        where !Self.prefixes(ofLetter: letter.key).isEmpty {
            // A deletion without an author reports a removal, such as an earlier erasure.
            let isWanted: Bool = letter.deleted ? !letter.author.isEmpty : concernsSelection(letter)
            selected[letter.key] = isWanted ? letter : nil
        }
        return selected.values.sorted { $0.key < $1.key }
    }

    private func concernsSelection(_ letter: RecordView) -> Bool {
        // The bridge reports a letter that cannot be decoded.
        guard let record = try? MeshJSON.decode(DeadLetter.self, from: letter.body).record,
            record.namespace == selection.namespace,
            selection.site == nil || selection.site == record.site
        else { return false }
        if let prefix = selection.prefix { return record.key.utf8.starts(with: prefix.utf8) }
        return (selection.keys ?? []).contains { $0.utf8.elementsEqual(record.key.utf8) }
    }

    /// Whether `text` is the key of a letter, or the prefix of its payload.
    static func namesLetter(_ text: String) -> Bool {
        let path: String = text.split(separator: "/").dropFirst().joined(separator: "/")
        return prefixes(ofLetter: ConnectorKeys.deadLetterPrefix + path).contains(text)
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
