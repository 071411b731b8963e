// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

extension Engine {
    /// Of two links with one peer both ends keep the one that the lower identity dialled.
    ///
    /// - Returns: whether the new one stays.
    mutating func resolve(
        _ id: LinkID, _ origin: LinkOrigin, other: LinkID
    ) -> Bool {
        guard let old = links[other] else { return true }
        counters.add(.linkDuplicate)
        let isSameDirection = (old.origin.dialled == nil) == (origin.dialled == nil)
        let lowerDialled = (own.node < old.node) == (origin.dialled != nil)
        // A peer that dials again has lost the first link, whatever this end still thinks of it.
        if isSameDirection || lowerDialled {
            links[other] = nil
            linkIndex.remove(other, to: old.peer.certificate)
            turnAway(other, old.peer.certificate, reason: .twin)
            return true
        }
        turnAway(id, old.peer.certificate, reason: .twin)
        return false
    }
}
