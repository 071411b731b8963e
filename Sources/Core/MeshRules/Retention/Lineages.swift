// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

extension Family {
    /// Whether contexts of others may need what the first commit of a life says, so that a
    /// revocation lets its log stand without any record.
    ///
    /// - Parameter isByTime: whether the revocation cuts off what was written after some time. A
    ///   log without records shows no time, and other servers may keep a thief's records of it.
    /// - Returns: false for a seal that a first commit shows to be a lie.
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

    /// The lineages that no life goes on with and no seal lists, the longest first.
    ///
    /// Each ends with the life whose first commit names the rest.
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
