// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// What one snapshot holds of a site's stored tokens.
///
/// Token records are never deleted. Once a site has many, new sessions therefore get *dated* keys,
/// which are ordered by expiry, so that a read can skip those that have expired.
struct TokenRecords: Sendable {
    /// The most records of each kind that are read, including those of revoked tokens.
    static let countMax: Int = 65_536
    private static let pageSize: Int = 256
    /// Dated records are read for this long after their expiry, in case the clock steps back.
    private static let graceMilliseconds: UInt64 = 3_600_000

    /// The unrevoked tokens with their amendments applied, ordered by name.
    private(set) var tokens: [SiteTokens.Entry] = []
    /// The names of revoked tokens with which applications wrote, by their hashes.
    private(set) var revoked: [Digest: String] = [:]
    /// When each record was written, by its key, in milliseconds since 1970.
    private var written: [String: UInt64] = [:]
    /// The accepted amendments, by the hash of their token.
    private(set) var amendments: [Digest: [TokenAmendment]] = [:]
    private(set) var amendmentCount: Int = 0
    private(set) var undatedCount: Int = 0
    /// The expiry of each dated session that was read, whether it is revoked or not.
    private(set) var datedExpiries: [UInt64] = []
    /// The dated sessions that expire before this time were not read.
    let horizon: UInt64

    /// - Parameter mayAmend: whether the amendments that a server has written count.
    init(of scope: Scope, in store: StoreReader, mayAmend: (NodeID) throws -> Bool) throws {
        let now: UInt64 = store.nowMs
        horizon = now - min(now, Self.graceMilliseconds)
        let prefix: [UInt8] = Array(TokenAmendment.prefix.utf8)
        let records: [AppTokens.Entry] = try store.read { snapshot in
            try load(scope, from: snapshot, of: store)
            return try entries(under: prefix, after: prefix, in: scope, snapshot)
        }
        amendmentCount = records.count
        if records.count >= Self.countMax {
            store.reportTruncation(of: "amendments of API tokens", at: Self.countMax)
        }
        let authors: Set<NodeID> = try Set(records.map(\.author)).filter(mayAmend)
        amend(by: records.filter { authors.contains($0.author) })
        // A session ends with its parent, even if the server that ended that never saw the session.
        let parents: Set<String> = Set(tokens.filter { !$0.token.isSuspended }.map { $0.token.key })
        tokens.removeAll { SessionMark(of: $0.token)?.parentKey.map(parents.contains) == false }
    }

    /// When a token got its present expiry, in milliseconds since 1970.
    func issued(_ token: AppToken) -> UInt64? {
        written[expiryAmendment(of: token)?.key ?? token.key]
    }

    private func expiryAmendment(of token: AppToken) -> TokenAmendment? {
        amendments[token.hash]?.filter(\.changesExpiry).max()
    }

    /// The tokens that a name stands for: the valid ones, or else those that expired or were
    /// suspended last. A token whose name was reused thus stays invalid.
    func current(named name: String, at now: UInt64) -> [AppToken] {
        let named: [AppToken] = tokens.map(\.token).filter {
            $0.name == name && SessionMark(of: $0) == nil
        }
        let valid: [AppToken] = named.filter { $0.isValid(at: now) }
        func end(of token: AppToken) -> UInt64 {
            token.isSuspended ? expiryAmendment(of: token)?.revision ?? 0 : token.expires
        }
        let last: UInt64? = named.map(end).max()
        return valid.isEmpty ? named.filter { end(of: $0) == last } : valid
    }

    /// The valid sessions that some tokens have paired.
    func sessions(of parents: [AppToken], at now: UInt64) -> [AppToken] {
        let parentKeys: [String?] = parents.map { $0.key }
        return tokens.map(\.token).filter {
            $0.isValid(at: now) && parentKeys.contains(SessionMark(of: $0)?.parentKey)
        }
    }

    /// The key of the record that revokes a token.
    func revocationKey(of token: AppToken) -> String {
        isDated(token) ? token.datedRevocationKey : token.revocationKey
    }

    private func isDated(_ token: AppToken) -> Bool { written[token.key] == nil }

    private mutating func amend(by records: [AppTokens.Entry]) {
        for record in records {
            guard let amendment = try? TokenAmendment(decoding: record.body),
                amendment.key == record.key.description
            else { continue }
            amendments[amendment.hash, default: []].append(amendment)
        }
        for (index, entry) in tokens.enumerated() {
            guard let own = amendments[entry.token.hash], SessionMark(of: entry.token) == nil
            else { continue }
            tokens[index].token = entry.token.amended(by: own)
        }
    }

    private mutating func load(
        _ scope: Scope, from snapshot: any RecordSnapshot, of store: StoreReader
    ) throws {
        let undated: [AppTokens.Entry] = try entries(
            under: AppToken.prefix, after: AppToken.prefix, in: scope, snapshot)
        let dated: [AppTokens.Entry] = try entries(
            under: Array(AppToken.datedPrefix.utf8),
            after: Array(AppToken.datedPrefix(expiring: horizon).utf8), in: scope, snapshot)
        undatedCount = undated.count
        if max(undated.count, dated.count) >= Self.countMax {
            store.reportTruncation(of: "API tokens", at: Self.countMax)
        }
        let unrevoked = try AppTokens(undated + dated) { token in
            if isDated(token) { datedExpiries.append(token.expires) }
            let key = KeyName(scope: scope, key: try RecordKey(revocationKey(of: token)))
            let isRevoked: Bool =
                try store.permanentRecords.revokes(token, in: scope)
                || !snapshot.versions(of: key).isEmpty
            if isRevoked, token.isForApp, token.canWrite { revoked[token.hash] = token.name }
            return isRevoked
        }
        tokens = unrevoked.all
    }

    private mutating func entries(
        under prefix: [UInt8], after start: [UInt8], in scope: Scope, _ snapshot: any RecordSnapshot
    ) throws -> [AppTokens.Entry] {
        var entries: [AppTokens.Entry] = []
        var after: [UInt8] = start
        while entries.count < Self.countMax {
            let page = try snapshot.states(
                in: scope, from: after, including: false, limit: Self.pageSize
            ).prefix { $0.key.starts(with: prefix) }
            for (key, versions) in page {
                written[String(decoding: key, as: UTF8.self)] =
                    versions.first?.version.record.stamp.milliseconds
                entries += versions.compactMap { version, _ in
                    version.record.key.utf8 == key
                        ? (version.dot.author.node, version.record.key, version.record.body) : nil
                }
            }
            guard page.count == Self.pageSize, let last = page.last?.key else { break }
            after = last
        }
        return entries
    }
}
