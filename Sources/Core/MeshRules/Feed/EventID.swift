// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Derives the ids of feed events from replicated data, so that all servers agree on them.
package enum EventID {
    private enum Kind: UInt8 {
        case namedEntry = 1
        case entry, state, retraction, reset, complete, removal, value
    }

    /// The id of a log entry. All attempts of a request with an idempotency key share it.
    package static func entry(_ version: StoredVersion, in scope: Scope) -> String {
        guard let write = IdempotentWrite(version.record, .log) else {
            // Hash the content too: a forked log has two different entries at one sequence number.
            return hash(.entry, scope) {
                $0.author(version.dot.author)
                $0.u64(version.dot.sequence)
                $0.append(version.record.encoded)
            }
        }
        return hash(.namedEntry, scope) {
            $0.medium(version.record.key.utf8)
            write.encode(to: &$0)
        }
    }

    /// The id of a key's state.
    ///
    /// - Parameter salt: Changes whenever a key may revert to an earlier state, as after a
    ///   revocation. The event would otherwise repeat an old id, and be dropped as a duplicate.
    package static func state(
        of key: RecordKey, in scope: Scope, etag: String, salt: UInt64 = 0
    ) -> String {
        hash(.state, scope) {
            $0.medium(key.utf8)
            $0.short(etag.utf8)
            $0.u64(salt)
        }
    }

    /// The id of what a key shows. Unlike `state`, it stays the same when a losing sibling or
    /// another attempt of the same write arrives.
    package static func value(of state: KeyState, in scope: Scope) -> String {
        let writes: [String] = state.stored.withoutOverruledExpiries.map { entry($0, in: scope) }
        let losers: [String] = state.versions.dropFirst().map { entry($0, in: scope) }
        return hash(.value, scope) { writer in
            for id in Set(writes).subtracting(losers).sorted() { writer.short(id.utf8) }
        }
    }

    package static func retraction(after last: Dot, in scope: Scope) -> String {
        hash(.retraction, scope) {
            $0.author(last.author)
            $0.u64(last.sequence)
        }
    }

    /// The id of an expiry or an erasure. It differs between servers.
    static func removal(of key: RecordKey, in scope: Scope, at position: FeedPosition) -> String {
        hash(.removal, scope) {
            $0.medium(key.utf8)
            $0.short(position.description.utf8)
        }
    }

    package static func reset(of scope: Scope, salt: UInt64, isComplete: Bool) -> String {
        hash(isComplete ? .complete : .reset, scope) { $0.u64(salt) }
    }

    private static func hash(
        _ kind: Kind, _ scope: Scope, fields: (inout WireWriter) -> Void
    ) -> String {
        var writer = WireWriter(reserving: 256)
        writer.u8(kind.rawValue)
        writer.scope(scope)
        fields(&writer)
        return Blake2b.hash(writer.bytes).withUnsafeBytes { Hex.encode($0.prefix(16)) }
    }
}
