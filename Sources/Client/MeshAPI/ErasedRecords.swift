// SPDX-License-Identifier: Apache-2.0

/// Describes the records that an erasure covers. No server keeps their keys, so it has hashes.
///
/// A record is covered if its key matches a target, and it was written up to `beforeMs` or lies at
/// or before one of the log positions in `places`.
public struct ErasedRecords: Codable, Sendable {
    /// One key, or all keys with a prefix.
    public struct Target: Codable, Sendable {
        /// In hexadecimal, the BLAKE2b-256 of `domain`, the length of the rest as a little-endian
        /// 64-bit number, `salt`, and the key.
        public var hash: String
        /// If this is set, only that many bytes of the key are hashed.
        public var prefix: Int?

        package init(hash: String, prefix: Int?) { (self.hash, self.prefix) = (hash, prefix) }
    }

    /// A position in a writer's log, in the same form as in a `FeedEvent`.
    public struct Place: Codable, Sendable {
        /// The server that wrote it.
        public var author: String
        /// That server's writer generation.
        public var life: String
        /// The sequence number in that log.
        public var sequence: UInt64

        package init(author: String, life: String, sequence: UInt64) {
            (self.author, self.life, self.sequence) = (author, life, sequence)
        }
    }

    /// The bytes that bind the hashes to the mesh, in hexadecimal.
    public var domain: String
    /// The bytes that bind the hashes to the scope, in hexadecimal.
    public var salt: String
    /// The erased keys.
    public var targets: [Target]
    /// Milliseconds since 1970.
    public var beforeMs: UInt64
    /// These cover records whose writer's clock was ahead.
    public var places: [Place]

    enum CodingKeys: String, CodingKey {
        case domain, salt, targets, places
        case beforeMs = "before_ms"
    }

    package init(domain: String, salt: String, targets: [Target], beforeMs: UInt64, places: [Place])
    {
        (self.domain, self.salt, self.targets) = (domain, salt, targets)
        (self.beforeMs, self.places) = (beforeMs, places)
    }
}
