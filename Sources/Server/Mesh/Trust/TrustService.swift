// SPDX-License-Identifier: Apache-2.0

/// Who belongs to the mesh, and which applications may use it.
///
/// Signing keys are never on a server. Every document that is submitted here carries its own
/// signature, so anyone with write access to the mesh's policies may deliver it.
package struct TrustService: Sendable {
    let node: MeshNode

    package var tokens: TokenRegistry { TokenRegistry(node: node) }
    package var enrolments: EnrolmentDesk { EnrolmentDesk(node: node) }
    package var revocations: RevocationRegistry { RevocationRegistry(node: node) }
    package var fleetChanges: FleetRegistry { FleetRegistry(node: node) }
    package var root: TrustRoot { TrustRoot(node: node) }
}
