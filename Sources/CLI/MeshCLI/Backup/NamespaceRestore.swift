// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshClient
import MeshCore
import MeshIdentity
import MeshProcess
import MeshReplication
import MeshSQLite
import MeshStore
import MeshTrust

/// Previews how a namespace differs from a backup, then writes the old values back.
struct NamespaceRestore {
    private typealias Counts = [KeyDifference.Kind: Int]

    private static let previewWritesMax = 20

    let namespace: String
    let options: ValueOptions
    let client: NodeClient

    /// - Parameter localKeys: identifies the server of a database that `sqlite3` copied.
    func run(from input: BackupInput, localKeys: DataDirectory) async throws {
        let server = try await client.status()
        let ownSite: String = server.role == "central" ? server.centre ?? server.site : server.site
        let (plan, counts) = try await StagingArea.withTemporary { staging in
            let backup = try open(input, in: staging, localKeys: localKeys)
            defer { backup.close() }
            guard "\(backup.reader.identity.root.meshID)" == server.meshId else {
                throw Failure(
                    "\(input.name) is from another mesh ('\(backup.reader.identity.root.name)') than the server ('\(server.mesh)')"
                )
            }
            let plan = try RestorePlan(namespace: namespace, in: staging.path)
            return (plan, try await compare(backup, ownSite: ownSite, into: plan))
        }
        try await preview(plan, counts)
        guard plan.writeCount > 0 else { return Console.line("nothing to restore") }
        if options.dryRun { return }
        try confirm(plan)
        try await apply(plan)
    }

    /// Unpacks the backup and opens it as a store, which migrates an older schema.
    private func open(_ input: BackupInput, in staging: StagingArea, localKeys: DataDirectory)
        throws -> Store
    {
        let keys = input.isDatabase ? localKeys : DataDirectory(staging.path)
        if input.isDatabase {
            _ = try staging.adopt(input, keysIn: keys)
        } else {
            Console.line("backup of \(try staging.extract(input, isComplete: false))")
        }
        guard try keys.encryption() == .none else {
            throw Failure(
                "the records in \(input.name) are encrypted at rest, and it lacks their key; use the backup of a server that is not encrypted, such as the centre"
            )
        }
        if !input.isDatabase, keys.remoteStore.hasRestoredTables {
            try TableImport.run(in: keys, namespace: namespace)
        }
        return try Store(
            path: staging.database, identity: keys.identity(), lock: nil,
            wallMilliseconds: { SigningClock.now })
    }

    private func compare(_ backup: Store, ownSite: String, into plan: RestorePlan) async throws
        -> [(Scope, Counts)]
    {
        let policy = try await sharedPolicy(backup)
        let backedUp = try backup.reader.scopes().filter { $0.namespace == namespace }.sorted()
        let wanted = policy.scope(of: namespace, site: options.site.text ?? ownSite)
        let scopes = backedUp.filter {
            $0 == wanted || options.site.isAll && wanted.siteName != nil && $0.siteName != nil
        }
        if let site = wanted.siteName, options.site.isAll || scopes.isEmpty {
            BackupCoverage(ticket: backup.reader.identity.certificate.ticket).reportGap(
                selecting: site)
        }
        let others = backedUp.filter { !scopes.contains($0) }
        if !others.isEmpty {
            let names: String = Console.abbreviated(others.map(\.description), to: 1)
            let advice = wanted.siteName == nil ? "" : "; select sites with --site"
            Console.report("leaving out \(names)\(advice)")
        }
        guard !scopes.isEmpty else {
            throw Failure("the backup has no records of \(wanted)", code: 4)
        }
        let root = try RootDocument(bundle: Hex.decode(try await client.root().document) ?? [])
        let erasures = Dictionary(
            grouping: try await ErasureDocuments(partitions: PartitionClients(client), root: root)
                .all(), by: \.scope)
        var all: [(Scope, Counts)] = []
        for scope in scopes {
            var counts = Counts()
            let (erased, expired) = try await ScopeComparison(
                backup: backup.writer, client: client, scope: scope, prefix: options.prefix ?? "",
                merge: policy.merge,
                erasures: ErasureSet(erasures[scope] ?? [], of: scope, mesh: root.meshID)
            ).run { difference in
                counts[difference.kind, default: 0] += 1
                guard undoes(difference.kind) else { return }
                for write in difference.writes {
                    try plan.add(write, to: scope, from: backup.reader)
                }
            }
            for (count, cause) in [(erased, "erased"), (expired, "expired")] where count > 0 {
                Console.report("leaving out \(Console.count(count, "\(cause) key")) of \(scope)")
            }
            all.append((scope, counts))
        }
        if options.deleteAdded, [.log, .counter].contains(policy.merge) {
            Console.report("added keys stay, because a \(policy.merge.name) has no deletion")
        }
        return all
    }

    /// Returns the backup's policy for the namespace. Throws if the server's is incompatible.
    private func sharedPolicy(_ backup: Store) async throws -> NamespacePolicy {
        guard let policy = try backup.reader.policies.current(of: namespace) else {
            throw Failure("the backup has no namespace '\(namespace)'", code: 4)
        }
        guard let live = try await client.policyView(of: namespace) else {
            throw Failure("the server has no namespace '\(namespace)'; create it first", code: 4)
        }
        if live.dropped == true {
            throw Failure("'\(namespace)' was dropped, and no server accepts its records again")
        }
        if live.writers == NamespacePolicy.Writers.nobody.name, !options.dryRun {
            throw Failure(
                "'\(namespace)' is retired, so no server accepts writes to it; make it writable with 'meshctl namespace create --change' first"
            )
        }
        guard live.merge == policy.merge.name else {
            throw Failure(
                "'\(namespace)' has the merge kind \(policy.merge.name) in the backup and \(live.merge) on the server"
            )
        }
        return policy
    }

    private func undoes(_ kind: KeyDifference.Kind) -> Bool {
        switch kind {
        case .deleted: true
        case .changed: !options.onlyDeleted
        case .added: options.deleteAdded
        case .unchanged, .irreversible: false
        }
    }

    private func preview(_ plan: RestorePlan, _ scopes: [(Scope, Counts)]) async throws {
        Console.table(
            ["SCOPE", "UNCHANGED", "DELETED", "CHANGED", "ADDED", "IRREVERSIBLE"],
            scopes.map { scope, counts in
                ["\(scope)"] + KeyDifference.Kind.allCases.map { "\(counts[$0] ?? 0)" }
            }, noHeaders: false)
        var remaining = options.dryRun ? plan.writeCount : Self.previewWritesMax
        let hidden = plan.writeCount - remaining
        try await plan.forEachBatch { batch in
            for write in batch.writes.prefix(remaining) {
                let verb =
                    write.op != "put" ? write.op : write.ifAbsent == true ? "recreate" : "revert"
                let details = [write.by.map { " by \($0)" }, batch.site.map { " at \($0)" }]
                Console.line("\(verb) \(write.key)\(details.compactMap(\.self).joined())")
            }
            remaining -= batch.writes.count
            return remaining > 0
        }
        if hidden > 0 { Console.line("and \(hidden) more; --dry-run lists them all") }
    }

    private func confirm(_ plan: RestorePlan) throws {
        let writes: String = Console.count(plan.writeCount, "write")
        try options.consent.require(
            ["\(writes) will replace what '\(namespace)' holds now"], naming: namespace)
    }

    private func apply(_ plan: RestorePlan) async throws {
        var writer = PlanWriter(client: client, files: plan.files)
        var outcome: String {
            "made \(writer.writtenCount) of \(Console.count(plan.writeCount, "write"))"
        }
        do {
            try await plan.forEachBatch {
                try await writer.send($0)
                return true
            }
        } catch {
            Console.report("\(outcome); run the command again to continue")
            throw error
        }
        guard writer.refusedCount == 0 else {
            throw Failure("\(outcome); the server refused \(writer.refusedCount)")
        }
        Console.line("restored '\(namespace)' with \(Console.count(writer.writtenCount, "write"))")
    }
}
