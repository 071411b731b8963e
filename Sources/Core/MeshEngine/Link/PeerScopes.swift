// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

extension LinkMachine.Peer {
    /// The first wire version whose servers have a policy for a built-in namespace.
    private static let firstVersions: [String: UInt8] = [
        "_ended": 3, "_erasures": 3, FleetChange.namespace: 3, FleetChange.laterNamespace: 5,
    ]

    /// Whether the peer understands changes to a site's groups that were made after enrolment.
    var followsFleetChanges: Bool { wireVersion >= LinkSpecification.fleetChangesVersion }

    /// Whether the peer receives purge lists and erasures, which both name records to remove.
    var canPurge: Bool { wireVersion >= 3 }

    /// Whether the peer takes part in barriers.
    var hasBarriers: Bool { wireVersion >= LinkSpecification.barriersVersion }

    func replicates(_ scope: Scope) -> Bool {
        certificate.allows(.read, scope)
            && (!scope.isBuiltIn || wireVersion >= Self.firstVersions[scope.namespace] ?? 1)
    }
}
