// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

extension LinkMachine.Peer {
    /// Built-in namespaces that servers before wire version 3 have no policy for.
    private static let laterNamespaces: Set = ["_ended", "_erasures", "_fleet"]

    /// Whether the peer understands changes to a site's groups that were made after enrolment.
    var followsFleetChanges: Bool { wireVersion >= LinkSpecification.fleetChangesVersion }

    /// Whether the peer receives purge lists and erasures, which both name records to remove.
    var canPurge: Bool { wireVersion >= 3 }

    func replicates(_ scope: Scope) -> Bool {
        certificate.allows(.read, scope)
            && (canPurge || !scope.isBuiltIn
                || !Self.laterNamespaces.contains(scope.namespace))
    }
}
