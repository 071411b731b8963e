// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

extension Family {
    /// Whether other nodes' version vectors may depend on the lineage in a generation's first
    /// commit. A revocation then keeps that log valid even if it has no records.
    ///
    /// - Parameter isByTime: Whether the revocation removes what was written after some time. A log
    ///   without records cannot be dated, and other servers may hold an attacker's records of it.
    /// - Returns: False for a lineage summary that a first commit contradicts.
    func isReliedOn(_ life: Life, isByTime: Bool) -> Bool {
        let lineage = heads[life]?.inherits ?? []
        guard life.isSeal else { return !isByTime && !lineage.isEmpty }
        return lineage.enumerated().allSatisfy { index, entry in
            guard let head = heads[entry.life], head.frontier > 0, head.hasBeginning else {
                return true
            }
            return head.inherits[...] == lineage[..<index]
        }
    }

    /// The lineages that no generation continues and no summary commit covers, the longest first.
    ///
    /// A lineage is a chain of one node's writer generations, each of which has seen the logs of
    /// the earlier ones. The first commit of its last generation lists all the others.
    func openLineages(except present: Life) -> [[Inheritance]] {
        var open = heads.all.filter { life, head in
            life != present && !life.isSeal && head.frontier > lives.sealedEnd(of: life)
        }
        for entry in open.values.flatMap(\.inherits)
        where entry.through >= open[entry.life]?.frontier ?? .max {
            open[entry.life] = nil
        }
        return open.filter(\.value.hasBeginning)
            .sorted { ($0.value.inherits.count, $0.key) > ($1.value.inherits.count, $1.key) }
            .map { life, head in head.inherits + [Inheritance(life: life, through: head.frontier)] }
    }
}
