// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// An increment can set a site's stock aside for the centre, or return it.
extension MeshWrite {
    func validatedMove() throws(MeshError) -> RightsMove? {
        if holder == nil, rights == nil { return nil }
        guard case .increment(let amount, _) = operation, amount >= 0 else {
            throw MeshError(.badBody, "only an increment of 0 or more takes 'holder' or 'rights'")
        }
        guard let holder = holder.flatMap({ RightsMove.Holder(rawValue: $0) }) else {
            throw MeshError(.badBody, "'holder' must be 'central' or 'site'")
        }
        let limit: Int64 = CounterSpecification.amountMax
        if let rights, amount != 0 || !(1...limit).contains(rights) {
            throw MeshError(.badAmount, "'rights' must be 1 to \(limit), and needs 'by' to be 0")
        }
        return RightsMove(to: holder, amount: rights)
    }

    /// The part of the idempotency hash that covers the move. It is empty if there is none.
    var moveFingerprint: String {
        guard let holder else { return "" }
        return ";holder=\(holder);rights=\(rights ?? 0)"
    }
}

extension Access {
    /// Refuses to name a holder unless this client and this server may do so in `scope`.
    func requireMovingRights(in scope: Scope, at store: StoreReader) throws(MeshError) {
        try requireUnconfined(in: scope.namespace, toUse: "a holder")
        guard store.identity.certificate.ticket.isCentral else {
            throw MeshError(.forbidden, "only a central server takes 'holder'; send this there")
        }
        guard case .site(let site) = scope.audience, site != store.site else {
            throw MeshError(
                .forbidden, "'holder' needs a per-site namespace, and a shop as 'site'")
        }
    }
}
