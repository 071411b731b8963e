// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
package import MeshReplication
internal import MeshStore
internal import MeshTrust

/// The client on whose behalf a service acts.
package enum Access: Sendable, Equatable {
    /// An operator, who may do everything.
    case admin
    /// A program on this host, or the one that embeds the node. It may use all records.
    case local
    case token(AppToken)
    case anonymous

    /// Separates the idempotency keys of different clients.
    package var owner: String {
        switch self {
        case .admin: "admin"
        case .local: "local"
        case .token(let token):
            token.descent.map { "token/\($0.parentName)/\(token.name)" } ?? "token/\(token.name)"
        case .anonymous: "nobody"
        }
    }

    /// Whose quotas the client uses. Delegating gains none: a token shares those of its parent, and
    /// all guests count as one client.
    package var account: String {
        isGuest ? "guests" : appToken?.descent.map { "token/\($0.parentName)" } ?? owner
    }

    package var isGuest: Bool { appToken?.isGuest == true }

    /// This is set for a delegated token or an invitation.
    package var limits: Delegation.Limits? { appToken?.limits }

    /// `write` may act and any other right may view. Loopback clients without a token have none.
    package var operatorRight: AppGrant.Right? { isAdmin ? .write : appToken?.operatorRight }

    package var isAdmin: Bool { if case .admin = self { true } else { false } }

    /// Whether the client has a grant for any part of a namespace.
    package func hasAnyGrant(_ namespace: String) -> Bool {
        guard case .token(let token) = self else { return self != .anonymous }
        return token.effectiveGrants.contains { $0.covers(namespace) }
    }

    /// Whether the client may read every key of a namespace that starts with `prefix`.
    package func mayRead(_ namespace: String, _ prefix: [UInt8] = []) -> Bool {
        right(to: namespace, prefix) != nil
    }

    /// Whether the client may read at least one prefix of a namespace.
    package func mayReadPart(of namespace: String) -> Bool {
        guard case .token(let token) = self else { return mayRead(namespace) }
        return token.effectiveGrants.contains { mayRead(namespace, $0.prefix) }
    }

    /// What the client may do with every key of a namespace that starts with `prefix`.
    package func right(to namespace: String, _ prefix: [UInt8] = []) -> AppGrant.Right? {
        // Remote diagnostics are for operators only.
        if namespace == Inquiry.namespace, !isAdmin { return nil }
        guard case .token(let token) = self else { return self == .anonymous ? nil : .write }
        return token.effectiveGrants.lazy.filter { $0.covers(namespace, prefix) }.map(\.right).max()
    }

    func requireReading(_ namespace: String, _ prefix: [UInt8] = []) throws(MeshError) {
        guard !mayRead(namespace, prefix) else { return }
        let part = prefix.isEmpty ? "all" : "'\(String(decoding: prefix, as: UTF8.self))'"
        throw .denied("reading \(part) of \(namespace)", needs: "\(namespace):r")
    }

    /// Refuses an option whose effect reaches beyond the client's own keys, if the client is a
    /// guest or has been delegated only a part of the namespace.
    func requireUnconfined(in namespace: String, toUse option: String) throws(MeshError) {
        guard limits != nil, isGuest || right(to: namespace) ?? .read == .read else { return }
        throw MeshError(
            .forbidden, "a guest, or a token delegated for a prefix, cannot use \(option)")
    }
}

extension AppToken {
    /// Whether an application uses it, rather than a person at the console.
    package var isForApp: Bool { operatorRight == nil && SessionMark(of: self) == nil }

    /// Whether a till could write with it.
    var canWrite: Bool { !isGuest && grants.contains { $0.right != .read } }
}

extension MeshError {
    /// The server is new, restored or rebuilt, and may lack the records that decide a request.
    static func catchingUp(_ subject: String, in store: StoreReader) -> MeshError {
        let isCentral: Bool = store.identity.certificate.ticket.isCentral
        if !isCentral, let reason = store.repairs.firstFillReason(awaiting: subject) {
            return MeshError(StoreError.notFilled(reason))
        }
        return MeshError(
            .damaged,
            "this server has not yet received all \(subject) from its peers; try again or use another server"
        )
    }

    static func denied(_ action: String, needs grant: String) -> MeshError {
        MeshError(.forbidden, "the token does not allow \(action); use one with the grant \(grant)")
    }
}
