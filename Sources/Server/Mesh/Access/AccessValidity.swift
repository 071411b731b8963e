// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshStore

/// Validates cached authorisation decisions. It detects whether tokens or policies have changed
/// since it was created.
package struct AccessValidity: Sendable {
    private let store: StoreReader
    private let validity: Validity

    /// Nil while tokens or policies may be missing, because decisions then change without a commit.
    init?(_ store: StoreReader) {
        (self.store, validity) = (store, store.accessValidity)
        guard store.accessScopes.unconfirmed.isEmpty else { return nil }
    }

    /// Does no I/O. Expiry follows the clock at each call, so a step of the clock takes effect.
    package func isValid(for access: Access) -> Bool {
        guard validity.isValid, store.repairs.isIdle else { return false }
        guard case .token(let token) = access, token.expires != 0 else { return true }
        return token.isValid(at: store.nowMs)
    }
}
