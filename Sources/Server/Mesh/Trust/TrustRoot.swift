// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshIdentity
internal import MeshStore
internal import MeshTrust

/// Reads and replaces the root document, which lists the mesh's signing keys, and the mesh secret,
/// the pre-shared key of links. A change of either restarts the node.
package struct TrustRoot: Sendable {
    let identity: DataDirectory.Identity
    let updater: IdentityUpdater
    private var root: RootDocument { identity.root }
    private var secretEpoch: UInt32 { identity.secrets.newest.epoch }

    /// - Parameter isMinimal: whether to omit the retained signatures, which can take megabytes.
    package func current(isMinimal: Bool) throws -> RootView {
        try view(of: root, isNew: nil, isMinimal: isMinimal)
    }

    /// Stores the next version of the root document. Blocks.
    ///
    /// - Returns: the document, and whether it is the one that is already in force.
    package func adopt(_ encoded: [UInt8], isMinimal: Bool) throws -> (
        view: RootView, isCurrent: Bool
    ) {
        let next: RootDocument
        do throws(TrustError) { next = try RootDocument(bundle: encoded, of: root.meshID) } catch {
            throw MeshError(.rootRefused, "\(error)")
        }
        if next == root { return (try view(of: root, isNew: false, isMinimal: isMinimal), true) }
        guard root.isSucceeded(by: next) else {
            throw MeshError(
                .rootRefused,
                "version \(next.version) is not a successor of version \(root.version), which is in force here"
            )
        }
        if identity.certificate.ticket.isCentral,
            updater.store.fleetConfig.state.isOverlooked(by: next, after: root)
        {
            throw MeshError(
                .rootRefused,
                "this rotation would clear the fleet's declared settings; put the previous file 'root' back into the key directory, from a backup or this server's data directory, and rotate with a meshctl newer than 0.3.0"
            )
        }
        // The restart closes the connection, so the response is prepared first.
        var response: RootView = try view(of: next, isNew: nil, isMinimal: isMinimal)
        let adoption: IdentityUpdater.Adoption? = try updater.adopt(next)
        guard try adoption != nil || updater.directory.root().includes(next) else {
            throw MeshError(.rootRefused, "another rotation of version \(root.version) came first")
        }
        (response.isNew, response.reachesStandby) = (adoption != nil, adoption?.reachesStandby)
        return (response, false)
    }

    /// Stores a signed change of the mesh secret. Blocks.
    package func adopt(secret encoded: [UInt8]) throws -> SecretView {
        let change: SecretDocument
        do throws(TrustError) { change = try SecretDocument(decoding: encoded, root: root) } catch {
            throw MeshError(.secretRefused, "\(error)")
        }
        guard let adoption = try updater.adopt(change) else {
            return SecretView(epoch: secretEpoch, isNew: false)
        }
        var response = SecretView(epoch: max(secretEpoch, change.secret.epoch), isNew: true)
        response.reachesStandby = adoption.reachesStandby
        return response
    }

    private func view(of root: RootDocument, isNew: Bool?, isMinimal: Bool) throws -> RootView {
        let shown: RootDocument = isMinimal ? try root.with(Allowlist([])) : root
        return RootView(
            meshId: root.meshID.description, name: root.name, version: root.version,
            createdMs: root.current.created, isWhole: root.hasAllowlist, secretEpoch: secretEpoch,
            document: Hex.encode(shown.bundle), isNew: isNew)
    }
}
