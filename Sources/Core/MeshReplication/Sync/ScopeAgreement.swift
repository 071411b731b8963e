// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Derives from one anti-entropy message which scopes (units of replication) are equal at both
/// peers. Busy servers seldom agree on all scopes at once, but they do agree on the quiet ones.
///
/// The initiator's first message is one hash over all scopes. If that differs, the responder lists
/// each scope's Merkle root. The initiator's second message then mentions the scopes that differ.
package struct ScopeAgreement: Sendable {
    private enum Finding {
        case allEqual
        /// The responder's Merkle root of each scope. It has no records of an unlisted scope.
        case roots([SyncPart.ScopeEntry])
        /// The initiator's reply to those roots, which mentions every scope that differs.
        case differences(SyncMessage, scopesByNumber: [Scope])
    }

    private let finding: Finding
    private let salt: Salt
    private let isCompared: @Sendable (Scope) -> Bool

    /// Returns nil for a message that does not compare scopes.
    ///
    /// - Parameters:
    ///   - message: The peer's message, which `session` has just answered.
    ///   - scopesByNumber: The scopes in the order in which the message refers to them.
    ///   - isCompared: Whether this round compares a scope.
    init?(
        _ message: SyncMessage, in session: SyncSession, isInSync: Bool, scopesByNumber: [Scope],
        isCompared: @escaping @Sendable (Scope) -> Bool
    ) {
        if isInSync {
            finding = .allEqual
        } else if session.role == .responder, session.messagesReceived == 2 {
            finding = .differences(message, scopesByNumber: scopesByNumber)
        } else if session.role == .initiator, case .scopes(let entries)? = message.parts.first {
            finding = .roots(entries)
        } else {
            return nil
        }
        salt = session.salt
        self.isCompared = isCompared
    }

    /// Whether this server's copy of a scope equals the peer's; nil if the message cannot tell.
    package func isEqual(_ scope: Scope, in index: some RecordIndex) throws -> Bool? {
        guard isCompared(scope) else { return nil }
        switch finding {
        case .allEqual: return true
        case .roots(let entries):
            let theirs =
                entries.first { $0.scope == scope }?.root ?? salt.shortHash(AuthorTrie().root)
            return try salt.shortHash(index.trie(of: scope).root) == theirs
        case .differences(let message, let scopesByNumber):
            let number = scopesByNumber.firstIndex(of: scope)
            let isMentioned = message.parts.contains { part in
                if case .scopes(let added) = part { return added.contains { $0.scope == scope } }
                return number != nil && part.scopeNumber == number
            }
            if isMentioned { return false }
            // An unmentioned scope is equal, unless it was omitted for lack of room. A message of
            // under half the size limit is taken to have omitted nothing.
            return message.encoded.count < SyncTuning.replyBytesMax / 2 ? true : nil
        }
    }
}
