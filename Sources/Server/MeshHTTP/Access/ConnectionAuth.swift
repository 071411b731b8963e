// SPDX-License-Identifier: Apache-2.0

internal import Mesh

/// Caches what `Gatekeeper` has verified on a connection, to speed up its next request.
final class ConnectionAuth: Sendable {
    struct Credential {
        let secret: [UInt8]
        let access: Access
        let validity: AccessValidity
    }

    /// The `Host` value that has passed the check against DNS rebinding.
    let authority: String
    private let credential: Credential?

    init(authority: String, credential: Credential? = nil) {
        (self.authority, self.credential) = (authority, credential)
    }

    /// Nil unless this is the secret that was accepted, and that decision is still valid.
    func access(for secret: String) -> Access? {
        guard let credential, credential.secret.count == secret.utf8.count else { return nil }
        // The comparison takes constant time, because a proxy shares connections among clients.
        var secret: String = secret
        let difference: UInt8 = secret.withUTF8 { bytes in
            zip(bytes, credential.secret).reduce(0) { $0 | ($1.0 ^ $1.1) }
        }
        guard difference == 0, credential.validity.isValid(for: credential.access) else {
            return nil
        }
        return credential.access
    }
}
