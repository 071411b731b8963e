// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

/// Signs and submits the revocation of a server.
///
/// A revocation has a cutoff for each of that server's logs. Writes up to the cutoff remain valid,
/// and later ones are discarded. The connected server proposes the cutoffs in a plan.
struct RevocationSigner {
    let folder: KeyDirectory
    let reason: String
    /// Whether other servers that joined with the same ticket remain members.
    var keepsTicket = false
    /// Whether to proceed even if all of the server's writes would be discarded.
    var erases = false

    /// Converts the plan to cutoffs. Only their format can be checked; the values are trusted.
    func cutoffs(of plan: RevocationPlanView) throws -> [Revocation.Cutoff] {
        let cutoffs = try plan.logs.filter { $0.through > 0 }.map { log -> Revocation.Cutoff in
            // `life` is the API's name for the writer generation.
            guard let scope = Scope(log.scope), let generation = UInt64(log.life, radix: 16) else {
                throw Failure(
                    "the server's revocation plan has an invalid log: scope '\(log.scope)', writer generation '\(log.life)'"
                )
            }
            // Each entry identifies a list of the commit hashes that stay valid below the cutoff.
            let lists = log.lists.compactMap { Hex.decode($0) }
            guard lists.count == log.lists.count, lists.count <= Inventory.listsMax,
                lists.allSatisfy({ $0.count == Inventory.nameByteCount })
            else {
                throw Failure(
                    "the server's revocation plan has invalid commit lists for \(log.scope)")
            }
            return Revocation.Cutoff(
                scope: scope, generation: WriterGeneration(generation), through: log.through,
                lists: lists)
        }
        return cutoffs.sorted()
    }

    /// Signs the revocation, split into several documents if the server has many logs.
    func sign(_ cutoffs: [Revocation.Cutoff], of target: [Certificate]) throws -> [Revocation] {
        let (key, mesh) = try folder.revokeKey()
        let now = SigningClock.now
        guard let node = target.first?.node else {
            throw Failure("cannot sign a revocation without the server's certificate")
        }
        // Cancelling its tickets prevents anybody from joining with a copy.
        let tickets = Set(target.map(\.ticket.serial)).prefix(Revocation.serialsMax)
        let serials = keepsTicket ? [] : Array(tickets)
        return Revocation.parts(of: cutoffs, reason: reason).map { part in
            Revocation(
                of: node, created: now, reason: reason, span: part.span, cutoffs: part.cutoffs,
                serials: serials, key: key, mesh: mesh)
        }
    }

    /// Submits the documents of one revocation. Each takes effect independently.
    ///
    /// - Returns: whether any was new to the server.
    func submit(
        _ revocations: [Revocation], of name: String, to client: NodeClient
    ) async throws -> Bool {
        var isNew = false
        for (index, revocation) in revocations.enumerated() {
            do { isNew = try await client.revoke(revocation.encoded).isNew || isNew } catch {
                if index == 0 { throw error }
                let left = revocations.count - index
                throw Failure(
                    "\(name) is revoked, but \(left) of the \(revocations.count) documents that list its retained writes were not accepted (\(error)); run 'meshctl revoke \(revocation.node)' again with the same options"
                )
            }
        }
        return isNew
    }

    func refuseEmpty(_ cutoffs: [Revocation.Cutoff], of name: String) throws {
        guard cutoffs.isEmpty, !erases else { return }
        throw Failure(
            "all writes of '\(name)' would be discarded, because the connected server reports none; use another server (--url), or give --erase if you intend this"
        )
    }
}
