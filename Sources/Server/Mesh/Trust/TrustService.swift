// SPDX-License-Identifier: Apache-2.0

/// Who belongs to the mesh, and which applications may use it.
///
/// Signing keys are never on a server. Every document that is submitted here carries its own
/// signature, so anyone with write access to the mesh's policies may deliver it.
package struct TrustService: Sendable {
    package let tokens: TokenRegistry
    package let pairings: PairingService
    package let enrolments: EnrolmentService
    package let revocations: RevocationRegistry
    package let fleetChanges: FleetRegistry
    package let root: TrustRoot
}
