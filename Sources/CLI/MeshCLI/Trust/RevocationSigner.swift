// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

/// Makes revocations of what a server says that would stand.
struct RevocationSigner {
    let folder: KeyFolder
    let reason: String
    /// Lets others be members that joined with the same ticket.
    var keepsTicket = false
    /// Revokes also where nothing would stand.
    var erases = false

    /// How far each log stands: the server's word, within what a revocation can say.
    func cuts(of plan: RevocationPlanView) throws -> [Revocation.Cut] {
        let cuts = try plan.logs.filter { $0.through > 0 }.map { log -> Revocation.Cut in
            guard let scope = Scope(log.scope), let life = UInt64(log.life, radix: 16) else {
                throw Failure(
                    "the server's revocation plan has an invalid log: scope '\(log.scope)', writer generation '\(log.life)'"
                )
            }
            let lists = log.lists.compactMap { Hex.decode($0) }
            guard lists.count == log.lists.count, lists.count <= Inventory.listsMax,
                lists.allSatisfy({ $0.count == Inventory.nameByteCount })
            else {
                throw Failure(
                    "the server's revocation plan has invalid commit lists for \(log.scope)")
            }
            return Revocation.Cut(
                scope: scope, life: Life(life), through: log.through, lists: lists)
        }
        return cuts.sorted()
    }

    /// Signs the revocation of the node of some certificates: several where it has many logs.
    func sign(_ cuts: [Revocation.Cut], of victim: [Certificate]) throws -> [Revocation] {
        let (key, mesh) = try folder.revokeKey()
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        guard let node = victim.first?.node else {
            throw Failure("cannot sign a revocation without the server's certificate")
        }
        // A copy of any of its tickets makes no member any more.
        let tickets = Set(victim.map(\.ticket.serial)).prefix(Revocation.serialsMax)
        let serials = keepsTicket ? [] : Array(tickets)
        return Revocation.shares(of: cuts, reason: reason).map { share in
            Revocation(
                of: node, created: now, reason: reason, span: share.span, cuts: share.cuts,
                serials: serials, key: key, mesh: mesh)
        }
    }

    /// Brings the documents of one server in; each counts by itself.
    ///
    /// - Returns: whether one was not known.
    func bring(
        _ revocations: [Revocation], of name: String, to client: NodeClient
    ) async throws -> Bool {
        var isNew = false
        for (place, revocation) in revocations.enumerated() {
            do { isNew = try await client.revoke(revocation.encoded).isNew || isNew } catch {
                if place == 0 { throw error }
                let left = revocations.count - place
                throw Failure(
                    "\(name) is revoked, but \(left) of the \(revocations.count) documents that list its retained writes were not accepted (\(error)); run 'meshctl revoke \(revocation.node)' again with the same options"
                )
            }
        }
        return isNew
    }

    /// Refuses a revocation after which nothing of the server stands, unless that is meant.
    func refuseEmpty(_ cuts: [Revocation.Cut], of name: String) throws {
        guard cuts.isEmpty, !erases else { return }
        throw Failure(
            "all writes of '\(name)' would be discarded, because the connected server reports none; use another server (--url), or give --erase if you intend this"
        )
    }
}
