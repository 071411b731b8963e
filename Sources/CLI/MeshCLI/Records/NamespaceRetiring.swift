// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshReplication
import MeshTrust

extension NamespaceCommand {
    struct Retire: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "retire",
            abstract: "Make a namespace read-only, and optionally delete its records.",
            discussion: """
                Signs a policy that forbids all writes. Existing records stay readable. With \
                --delete, they are first deleted at all sites, so every shard must be reachable. \
                Repeat the command to finish an interrupted run, or to delete records that arrived \
                later. For log entries and counters, see 'namespace drop'.

                Offline servers accept writes until they receive the policy, and those writes are \
                kept. 'meshctl namespace create --change' makes the namespace writable again. Its \
                name cannot be reused for another namespace.
                """)

        @Argument(help: "The namespace.") var name: String
        @OptionGroup var keys: KeysOption
        @Flag(help: "Delete all its records first.") var delete = false
        @Option(repeating: "the namespace's name") var consent: Consent
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .policy(namespace: name) }

        func run() async throws {
            let client = try connection.client()
            let heads: [PolicyDocument] = try await client.policyHeads(of: name)
            guard let known = heads.first else {
                throw Failure("unknown namespace '\(name)' (run: meshctl namespace list)", code: 4)
            }
            guard heads.allSatisfy(known.hasSameEffect) else {
                throw PolicyEditor.conflict(of: name, heads)
            }
            let merge: MergeKind = known.policy.merge
            let isRetired: Bool = known.policy.writers == .nobody
            let deletes: Bool = delete && known.retention != .dropped
            let hasWork: Bool = deletes ? try await hasRecords(client) : false
            if isRetired, !hasWork { return try reportRetired(known) }
            guard !delete || merge == .register || merge == .fields else {
                throw Failure(
                    "'\(name)' is a \(merge.name) namespace, whose records cannot be deleted; retire it without --delete, or use 'meshctl namespace drop'"
                )
            }
            let folder: KeyDirectory = try keys.folder(for: connection)
            // The new policy copies the old one's options, so check that the server forged none.
            try verify(known, under: try folder.root())
            func sign(writers: NamespacePolicy.Writers, replacing heads: [PolicyDocument]) throws
                -> PolicyDocument
            {
                let policy = NamespacePolicy(
                    audience: known.policy.audience, writers: writers, merge: merge)
                return try folder.signPolicy(
                    name, policy, acknowledged: known.ackLevel, retention: known.retention,
                    replacing: heads)
            }
            // Sign both policies now, so that a missing key is noticed before anything is deleted.
            let reopening: PolicyDocument? =
                isRetired ? try sign(writers: .central, replacing: heads) : nil
            let retirement: PolicyDocument = try sign(
                writers: .nobody, replacing: reopening.map { [$0] } ?? heads)
            try consent.require(
                retirement.settings.risks(replacing: known.settings, of: name)
                    + (delete ? ["all records of '\(name)' will be deleted"] : []), naming: name)
            // A retired namespace refuses deletions too, so make it writable for the moment.
            if let reopening { _ = try await client.define(name, reopening.encoded) }
            if delete { try await deleteAllRecords(client) }
            _ = try await client.define(name, retirement.encoded)
            Console.report("'\(name)' is retired and no longer accepts writes")
        }

        private func reportRetired(_ known: PolicyDocument) throws {
            // Scripts may repeat the command without the keys, so their absence is no failure.
            guard let root = try? keys.unlockedFolder(for: connection).root() else {
                return Console.report(
                    "'\(name)' is already retired, says the server; verifying that needs the keys")
            }
            try verify(known, under: root)
            Console.report("'\(name)' is already retired")
        }

        private func verify(_ known: PolicyDocument, under root: RootDocument) throws {
            guard
                (try? PolicyDocument(decoding: known.encoded, root: root))?.isValid(under: root)
                    == true
            else {
                throw Failure(
                    "the server's policy of '\(name)' is not signed by a valid key of this mesh; nothing was done. Sign it again with 'meshctl namespace set' and all of its options"
                )
            }
        }

        /// Whether any site has a live record. Throws unless every shard responds.
        private func hasRecords(_ client: NodeClient) async throws -> Bool {
            for scope in try await NamespaceScopes.all(of: name, client).scopes {
                let page: RecordsView = try await client.list(name, limit: 1, site: scope.siteName)
                if !page.records.isEmpty { return true }
            }
            return false
        }

        private func deleteAllRecords(_ client: NodeClient) async throws {
            var count: Int = 0
            do {
                for site in try await NamespaceScopes.all(of: name, client).scopes.map(\.siteName) {
                    while true {
                        let page: RecordsView = try await client.list(name, site: site)
                        if page.records.isEmpty { break }
                        let writes: [BatchWrite] = page.records.map {
                            BatchWrite(op: "delete", key: $0.key)
                        }
                        try await send(
                            BatchRequest(namespace: name, site: site, writes: writes), client)
                        count += writes.count
                    }
                }
            } catch {
                Console.report(
                    "records deleted from '\(name)' so far: \(count); it is not retired, so repeat the command"
                )
                throw error
            }
            Console.report("records deleted from '\(name)': \(count)")
        }

        /// Sends a batch, and retries until its shard has received the policy that allows writes.
        private func send(_ batch: BatchRequest, _ client: NodeClient) async throws {
            let deadline: ContinuousClock.Instant = .now + .seconds(10)
            while true {
                do {
                    _ = try await client.batch(batch)
                    return
                } catch let problem as Problem
                    where problem.code == ErrorCode.notGranted.rawValue
                    && ContinuousClock.now < deadline
                {
                    try await Task.sleep(for: .milliseconds(100))
                }
            }
        }
    }
}
