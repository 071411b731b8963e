// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Sets a site's stock aside for the centre, or returns it. Only a central server does so.
extension MeshWrite {
    /// Who may subtract a part of a site's counter.
    public enum Holder: String, Sendable {
        /// Only the centre, even while the site is offline.
        case central
        /// The site's servers, as is usual.
        case site
    }

    /// Adds to a counter, and gives the rights to that amount to `holder`.
    public static func increment(
        _ key: String, in namespace: String, by amount: Int64, holder: Holder
    ) -> MeshWrite {
        var write: MeshWrite = .increment(key, in: namespace, by: amount)
        write.holder = holder.rawValue
        return write
    }

    /// Moves rights without changing the counter's value.
    ///
    /// - Parameter amount: nil for all that the other side has, which may be none.
    public static func moveRights(
        of key: String, in namespace: String, to holder: Holder, amount: Int64? = nil
    ) -> MeshWrite {
        var write: MeshWrite = .increment(key, in: namespace, by: 0, holder: holder)
        write.rights = amount
        return write
    }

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
