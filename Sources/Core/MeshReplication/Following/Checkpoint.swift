// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A change-feed consumer's progress in each log, with which another server can resume the feed.
///
/// A feed position is valid at only one server, whereas the sequence numbers of a log are the same
/// everywhere. The article `Checkpoints` has the layout and the rules.
package struct Checkpoint: Hashable, Sendable {
    /// The size limit, chosen so that the text form fits in a field of an HTTP request.
    package static let byteCountMax = 4096
    package static let scopesMax = 64

    /// How much of one log the consumer has received.
    package struct DeliveredPrefix: Hashable, Sendable {
        /// Every live record up to this sequence number was delivered.
        package let through: UInt64
        /// A prefix of the hash of the commit that contains `through`, or 0 if it is unknown.
        package let commit: UInt64

        package init(through: UInt64, commit: Digest?) {
            self.through = through
            self.commit = commit.map(Checkpoint.shortHash) ?? 0
        }

        fileprivate init(through: UInt64, commitPrefix: UInt64) {
            (self.through, commit) = (through, commitPrefix)
        }
    }

    /// A short hash of the server that issued the checkpoint.
    private let server: UInt64
    /// The logs that are listed individually, by scope and short hash of the author.
    private var logs: [Scope: [UInt64: DeliveredPrefix]] = [:]
    /// The remaining logs, divided by author hash into *parts*. A part keeps only a count and a
    /// checksum. Each scope's number of parts is a power of two.
    private var partsByScope: [Scope: [Part]] = [:]
    /// Salts the checksums in `partsByScope`.
    private var salt: UInt64 = 0

    package init(by server: NodeID) { self.server = Self.shortHash(server) }

    package func isIssuedBy(_ server: NodeID) -> Bool { self.server == Self.shortHash(server) }

    package mutating func set(_ progress: DeliveredPrefix, of log: LogName) {
        logs[log.scope, default: [:]][Self.shortHash(log.author)] = progress
    }

    /// Replaces the entries of some completely delivered logs with checksums. `salt` is random.
    package func compacting(_ ended: some Sequence<LogName>, salt: UInt64) -> Checkpoint {
        var compact = self
        compact.salt = salt
        var groups: [Scope: [(author: UInt64, progress: DeliveredPrefix)]] = [:]
        for log in ended {
            let author = Self.shortHash(log.author)
            guard let progress = compact.logs[log.scope]?.removeValue(forKey: author) else {
                continue
            }
            groups[log.scope, default: []].append((author, progress))
        }
        for (scope, group) in groups {
            let count = Part.parts(for: group.count)
            let parts = Dictionary(grouping: group) { Part.index(of: $0.author, among: count) }
            compact.partsByScope[scope] = (0..<count).map { Part(of: parts[$0] ?? [], salt: salt) }
        }
        return compact
    }

    /// Reverses `compacting` by matching the checksums against this server's logs.
    ///
    /// - Parameters:
    ///   - localEnds: The ends of the logs that this server has in full.
    ///   - isRead: Whether the consumer still reads a scope. Other scopes' checksums are dropped.
    /// - Returns: Nil if this server lacks one of the logs, or has too many others.
    package func expanded(
        using localEnds: [LogName: DeliveredPrefix], in isRead: (Scope) -> Bool
    ) -> Checkpoint? {
        var result = self
        (result.partsByScope, result.salt) = ([:], 0)
        for (scope, parts) in partsByScope where isRead(scope) {
            var groups = [[(author: UInt64, progress: DeliveredPrefix)]](
                repeating: [], count: parts.count)
            for (log, progress) in localEnds where log.scope == scope {
                let author = Self.shortHash(log.author)
                if logs[scope]?[author] == nil {
                    groups[Part.index(of: author, among: parts.count)].append((author, progress))
                }
            }
            for (part, group) in zip(parts, groups) {
                guard let matched = part.pick(from: group, salt: salt) else { return nil }
                for log in matched { result.logs[scope, default: [:]][log.author] = log.progress }
            }
        }
        return result
    }

    /// The number of individually listed logs in each scope.
    package var counts: [Scope: Int] { logs.mapValues(\.count) }

    package func progress(of log: LogName) -> DeliveredPrefix? {
        logs[log.scope]?[Self.shortHash(log.author)]
    }

    /// Whether the consumer's progress includes a version.
    package func covers(_ dot: Dot, in scope: Scope) -> Bool {
        dot.sequence <= (progress(of: LogName(scope: scope, author: dot.author))?.through ?? 0)
    }

    private static func shortHash(_ digest: Digest) -> UInt64 {
        digest.array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func shortHash(_ server: NodeID) -> UInt64 {
        shortHash(Blake2b.hash(server.array))
    }

    private static func shortHash(_ author: Author) -> UInt64 {
        var writer = WireWriter(reserving: 40)
        writer.author(author)
        return shortHash(Blake2b.hash(writer.bytes))
    }

    /// Nil if the checkpoint exceeds a limit.
    package var encoded: [UInt8]? {
        let scopes = Set(logs.keys).union(partsByScope.keys).sorted()
        guard scopes.count <= Self.scopesMax else { return nil }
        var writer = WireWriter()
        writer.u8(1)
        writer.u64(server)
        writer.count(scopes.count)
        for scope in scopes {
            let authors = logs[scope] ?? [:]
            // Each log takes at least 17 bytes: two hashes and a varint.
            guard authors.count <= Self.byteCountMax / 17 else { return nil }
            writer.scope(scope)
            writer.count(authors.count)
            for (author, progress) in authors.sorted(by: { $0.key < $1.key }) {
                writer.u64(author)
                writer.varint(progress.through)
                writer.u64(progress.commit)
            }
            let parts = partsByScope[scope] ?? []
            writer.count(parts.count)
            for part in parts {
                // A hostile node can choose generations that all fall into the same part.
                guard part.count <= Part.logsMax else { return nil }
                writer.u8(UInt8(part.count))
                if part.count > 0 { writer.u48(part.sum) }
            }
            if writer.bytes.count > Self.byteCountMax { return nil }
        }
        if !partsByScope.isEmpty { writer.u64(salt) }
        return writer.bytes.count > Self.byteCountMax ? nil : writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        guard bytes.count <= Self.byteCountMax else {
            throw .tooLong("checkpoint", bytes.count, limit: Self.byteCountMax)
        }
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("checkpoint version") }
        server = try reader.u64()
        var last: Scope?
        for _ in 0..<(try reader.count("scopes", limit: Self.scopesMax)) {
            let scope = try reader.scope()
            if let last, last >= scope { throw .unordered("scopes") }
            last = scope
            let authors = try Self.authors(from: &reader)
            let parts = try Self.parts(from: &reader)
            guard !authors.isEmpty || !parts.isEmpty else { throw .invalid("logs") }
            if !authors.isEmpty { logs[scope] = authors }
            if !parts.isEmpty { partsByScope[scope] = parts }
        }
        if !partsByScope.isEmpty { salt = try reader.u64() }
        try reader.finish()
    }

    private static func authors(
        from reader: inout WireReader
    ) throws(WireError) -> [UInt64: DeliveredPrefix] {
        var authors: [UInt64: DeliveredPrefix] = [:]
        var last: UInt64?
        for _ in 0..<(try reader.count("logs", limit: byteCountMax / 17)) {
            let author = try reader.u64()
            if let last, last >= author { throw .unordered("logs") }
            last = author
            let through = try reader.varint()
            guard (1...Dot.sequenceMax).contains(through) else { throw .invalid("sequence") }
            authors[author] = DeliveredPrefix(through: through, commitPrefix: try reader.u64())
        }
        return authors
    }

    private static func parts(from reader: inout WireReader) throws(WireError) -> [Part] {
        let count = try reader.count("parts", limit: Part.countMax)
        guard count & (count - 1) == 0 else { throw .invalid("parts") }
        var parts: [Part] = []
        for _ in 0..<count {
            let logs = Int(try reader.u8())
            guard logs <= Part.logsMax else { throw .invalid("part") }
            parts.append(Part(count: logs, sum: logs == 0 ? 0 : try reader.u48()))
        }
        guard count == 0 || parts.contains(where: { $0.count > 0 }) else { throw .invalid("parts") }
        return parts
    }
}
