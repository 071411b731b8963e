// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

extension PurgeState {
    /// Tells the change feed why a key's records are gone: they were erased, or their retention
    /// ended. Returns nil for other causes: a revocation, a repair or a missed tombstone.
    func removal(of name: KeyName, in snapshot: any RecordSnapshot, root: RootDocument) throws
        -> Removal?
    {
        if let erasures = erasures[name.scope], erasures.firstStamp(of: name.key) != nil,
            try Eraser.isPending(erasures, of: name.scope, snapshot)
        {
            return .erased
        }
        guard let key = SystemNamespaces.policyKey(of: name.scope.namespace) else { return nil }
        let bodies = try snapshot.versions(of: key).map(\.held.record.body)
        return PolicyDocument.ordered(bodies, root: root).first.flatMap(Removal.init)
    }
}
