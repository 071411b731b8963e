// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// How a command uses the operator's key directory. This decides whether the command may run if the
/// directory's root document (the versioned list of trusted keys) differs from the server's.
enum KeyUse: Equatable {
    /// Verifies documents, or signs with keys that the root document does not name.
    case verification
    /// Signs a document that the server verifies.
    case signature(by: Role)
    /// Signs a policy, which must also be later than the namespace's current one.
    case policy(namespace: String)
    /// Issues enrolment tickets. A wrong key would go unnoticed until a host tries to join.
    case tickets
    /// Signs the next root document or secret.
    case rotation

    enum Role: String {
        case enrol, revoke, root

        func keys(in document: RootDocument) -> [Bytes32] {
            switch self {
            case .enrol: document.enrolKeys
            case .revoke: document.revokeKeys
            case .root: document.current.rootKeys
            }
        }
    }

    private var role: Role? {
        switch self {
        case .verification, .rotation: nil
        case .signature(let role): role
        case .policy, .tickets: .enrol
        }
    }

    /// The key that this use needs, if the mesh has replaced it.
    func retiredKey(of own: RootDocument, _ comparison: RootComparison) -> Role? {
        guard let role, case .outdated(let served) = comparison else { return nil }
        return Set(role.keys(in: own)).isDisjoint(with: role.keys(in: served)) ? role : nil
    }

    /// Whether the command may continue with a key that is still current.
    func tolerates(_ comparison: RootComparison) -> Bool {
        switch comparison {
        case .same: true
        case .outdated, .unsent: self != .rotation
        case .split, .unrelated: self != .rotation && self != .tickets
        }
    }
}
