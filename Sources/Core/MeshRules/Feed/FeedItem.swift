// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One event of the change feed. It reports a key's new value, removed data, or a resync (reset).
package struct FeedItem: Sendable {
    package enum Kind: Sendable {
        /// A log entry or the state of a key. `version` is nil if the key has no record left.
        case change(RecordKey, version: StoredVersion?, state: KeyState, origin: WriteOrigin?)
        /// The records that follow the given position in its author's log were revoked.
        case retraction(Dot)
        /// Retention or an erasure has removed the records of a key.
        case removal(RecordKey, Removal)
        /// An erasure as it is stored, with hashes in place of its keys.
        case erasure(Erasure)
        /// All records of the scope follow.
        case reset
        /// All records of the scope were sent since the last reset.
        case complete
    }

    package let id: String
    package let scope: Scope
    package let kind: Kind

    package init(entry: StoredVersion, among versions: [StoredVersion], in scope: Scope) {
        let key = entry.record.key
        (id, self.scope) = (EventID.entry(entry, in: scope), scope)
        let state = KeyState(key, versions)
        // The attempts of a key-only request may differ, so report the one that reads return.
        let shown: StoredVersion = entry.record.isKeyOnly ? state.shown(for: entry) : entry
        kind = .change(
            key, version: shown, state: state, origin: WriteOrigin(shown.record.extensions))
    }

    /// The state of a key, merged from its live versions. A new `salt` gives it a new event ID.
    package init(stateOf key: KeyName, _ versions: [StoredVersion], salt: UInt64) {
        let state = KeyState(key.key, versions)
        id = EventID.state(of: key.key, in: key.scope, etag: state.etag, salt: salt)
        scope = key.scope
        kind = .change(key.key, version: state.versions.first, state: state, origin: state.origin)
    }

    package init(retractionAfter last: Dot, in scope: Scope) {
        (id, self.scope) = (EventID.retraction(after: last, in: scope), scope)
        kind = .retraction(last)
    }

    package init(removalOf name: KeyName, _ cause: Removal, at position: FeedPosition) {
        (id, scope) = (EventID.removal(of: name.key, in: name.scope, at: position), name.scope)
        kind = .removal(name.key, cause)
    }

    package init(_ erasure: Erasure) {
        (id, scope, kind) = (erasure.id, erasure.scope, .erasure(erasure))
    }

    /// The beginning or the end of a reset.
    package init(resetOf scope: Scope, salt: UInt64, isComplete: Bool) {
        id = EventID.reset(of: scope, salt: salt, isComplete: isComplete)
        (self.scope, kind) = (scope, isComplete ? .complete : .reset)
    }

    /// The approximate size of the payload, for limiting the size of a page.
    package var byteCount: Int {
        // Hexadecimal doubles the hashes.
        if case .erasure(let erasure) = kind { return 2 * erasure.body.count }
        guard case .change(_, let version, _, _) = kind else { return 0 }
        return version?.record.body.count ?? 0
    }
}
