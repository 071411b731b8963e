// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshReplication
import MeshTrust

/// Submits erasures: signed orders to remove every version of some keys from all servers.
struct Erase: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "erase",
        abstract: "Remove every version of some keys from the files of all servers.",
        discussion: """
            Shows what matches, asks for confirmation, and signs one erasure per scope with the \
            mesh's enrol key. It works for all merge kinds and cannot be undone. Run it against a \
            central server; offline servers erase when they return. Sinks pass it on to their \
            targets. Backups and exports are not reached. The keys can be written again afterwards.

            Examples:
              meshctl erase customers c-1042
              meshctl erase orders --prefix c-1042/ --confirm orders --wait 5m
            """)

    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: ArgumentHelp("The keys to erase.", valueName: "key")) var targets: [String] = []
    @Option(help: "Erase all keys with this prefix instead.") var prefix: String?
    @Option(sitesOr: "all that have a match; a named site needs none") var site: SiteSelection
    @OptionGroup var keys: KeysOption
    @Flag(help: "Show what matches, and erase nothing.") var dryRun = false
    @Option(repeating: "the namespace's name") var consent: Consent
    @OptionGroup var waiting: ErasureWait
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { dryRun ? nil : .signature(by: .enrol) }

    /// One erasure to sign.
    private struct Draft {
        var keys: [String] = []
        let prefixes: [String]
        let matches: ErasurePreview.Matches
        let before: UInt64
    }

    func validate() throws {
        guard (prefix == nil) != targets.isEmpty else {
            throw ValidationError("give either keys or --prefix")
        }
        guard prefix != "" else {
            throw ValidationError("the prefix is empty, which would match the whole namespace")
        }
    }

    func run() async throws {
        let client = try connection.client()
        let drafts = try await preview(client)
        let letterDrafts: [Draft] = try await previewLetters(of: drafts, client)
        if dryRun { return }
        let folder = try keys.folder(for: connection)
        let root = try folder.root()
        let key = try folder.enrolKey(of: root)
        let erasures = try drafts.map { try sign($0, with: key, mesh: root.meshID) }
        let letters = try letterDrafts.map { try sign($0, with: key, mesh: root.meshID) }
        try consent.require(["these keys will be erased for good"], naming: namespace)
        // The letters go first, so that the keys still match if the command has to be repeated.
        for erasure in letters {
            _ = try await client.erase(erasure.encoded)
            Console.report("erasure \(erasure.id) accepted for dead letters in \(erasure.scope)")
        }
        for erasure in erasures {
            _ = try await client.erase(erasure.encoded)
            Console.line("erasure \(erasure.id) accepted for \(erasure.scope)")
        }
        folder.unlock()
        guard waiting.wait != nil else {
            return Console.report("to see which servers have erased, run: meshctl erasures")
        }
        try await awaitCompletion(of: (erasures + letters).map(\.id), client)
    }

    private func awaitCompletion(of ids: [String], _ client: NodeClient) async throws {
        var reports = try await ErasureReports(
            connection, keys: keys, skipsTicketCheck: waiting.knownOnly)
        let open = try await waiting.incomplete(of: ids, &reports)
        guard open.isEmpty else {
            for view in open { Erasures.show(view, noHeaders: false) }
            let awaitsServers: Bool = open.contains { view in
                view.holders &- view.confirmed > (view.connectors ?? []).count(where: \.isAwaited)
            }
            guard awaitsServers else {
                throw Failure("the targets of some connectors have not erased yet", code: 2)
            }
            throw Failure("some servers have not erased yet; they will when they can", code: 2)
        }
        var former: Set<String> = []
        for id in ids {
            let view: ErasureView = try await reports.erasure(id)
            for sink in view.connectors ?? [] where sink.state == "former" {
                Console.report("\(sink.name) no longer delivers \(view.scope); erase at its target")
            }
            for sink in view.connectors ?? [] where sink.state == "done" {
                let outcome: String = await Self.outcome(at: sink, client)
                Console.report(
                    "\(sink.name) has delivered the erasure for \(view.scope); \(outcome)")
            }
            let servers = view.servers ?? []
            former.formUnion(servers.filter { $0.state == "former" }.map(\.name))
        }
        let servers: String = former.isEmpty ? "servers" : "current servers"
        let limit: String = reports.areTicketsChecked ? "" : " that the centre knows"
        Console.line("all \(servers)\(limit) have erased")
        if former.isEmpty { return }
        Console.report(
            "the erasure cannot reach these former servers, so wipe their disks: \(former.sorted().joined(separator: ", "))"
        )
    }

    /// Says what may remain in a sink's target. That depends on the sink's type, which is unknown
    /// if its bridge uses another namespace or the token lacks access.
    private static func outcome(at sink: ErasureView.Connector, _ client: NodeClient) async
        -> String
    {
        let site = String(sink.name.prefix { $0 != "/" })
        let key: String =
            ConnectorKeys.statusPrefix + String(sink.name.dropFirst(site.count).dropFirst())
        guard let value = try? await client.value(ConnectorKeys.defaultNamespace, key, site: site),
            let status = try? MeshJSON.decode(ConnectorStatus.self, from: Data(value.body))
        else { return Erasures.deliveryCaveat }
        return status.type == "postgres"
            ? "its rows are deleted, but PostgreSQL may keep the bytes until it is vacuumed"
            : "its target or the consumers behind it may still hold the value"
    }

    private func preview(_ client: NodeClient) async throws -> [Draft] {
        let batches: [[String]?] =
            prefix != nil ? [nil] : targets.chunks(of: Erasure.targetsMax).map { Array($0) }
        var (drafts, unmatched) = ([Draft](), [String]())
        for batch in batches {
            let selection = ErasureSelection(
                namespace: namespace, site: site.name, keys: batch, prefix: prefix)
            let preview = try await client.previewErasure(of: selection)
            let before = try Self.time(checkedAgainst: preview.timeMs)
            drafts += try preview.scopes.map { matches in
                // A server must not obtain a signature for something that was not selected.
                guard let scope = Scope(matches.scope), scope.namespace == namespace,
                    site.name.map({ scope.audience == .site($0) }) ?? true
                else { throw Failure("the server's preview names an unexpected scope") }
                return Draft(
                    keys: batch ?? [], prefixes: prefix.map { [$0] } ?? [], matches: matches,
                    before: before)
            }
            unmatched += preview.unmatched
        }
        guard !drafts.isEmpty else {
            throw Failure(
                "no site has a match; to erase records that may not have arrived yet, give --site",
                code: 4)
        }
        show(drafts.map(\.matches), unmatched: unmatched)
        return drafts
    }

    private func previewLetters(of drafts: [Draft], _ client: NodeClient) async throws -> [Draft] {
        let search = DeadLetterSearch(
            selection: ErasureSelection(
                namespace: namespace, site: site.name, keys: targets, prefix: prefix),
            scopes: drafts.compactMap { Scope($0.matches.scope) })
        let (batches, count) = try await search.run(at: client.quiet)
        if count > 0 { Console.report("dead letters that hold these keys: \(count)") }
        let before: UInt64 = drafts.map(\.before).max() ?? 0
        return batches.map {
            Draft(prefixes: $0.prefixes, matches: $0.matches, before: min($0.latestMs, before))
        }
    }

    private func show(_ scopes: [ErasurePreview.Matches], unmatched: [String]) {
        Console.table(
            ["SCOPE", "SERVERS", "KEYS", "MATCHES"],
            scopes.map {
                let examples: String = Console.abbreviated($0.examples, of: $0.keys)
                return [$0.scope, "\($0.holders)", "\($0.keys)", examples]
            },
            noHeaders: false)
        if !unmatched.isEmpty {
            Console.report("no match on this server: \(Console.abbreviated(unmatched))")
        }
        for matches in scopes {
            guard let omitted = matches.omittedPlaces else { continue }
            Console.warn(
                "\(matches.scope) has more logs with future timestamps than an erasure can name; expired entries of \(omitted) of them can survive in archives and backups"
            )
        }
    }

    /// Returns the erasure's cutoff: the earlier clock, so that neither clock alone can erase
    /// future writes.
    private static func time(checkedAgainst server: UInt64) throws -> UInt64 {
        let own = SigningClock.now
        let skew = max(own, server) - min(own, server)
        guard skew <= ErasurePreview.clockSkewMsMax else {
            throw Failure(
                "this machine's clock is \(Console.age(Double(skew) / 1000)) \(own > server ? "ahead of" : "behind") the server's; correct the wrong one. Nothing was erased"
            )
        }
        return min(own, server)
    }

    private func sign(_ draft: Draft, with key: SigningKey, mesh: MeshID) throws -> Erasure {
        guard let scope = Scope(draft.matches.scope) else {
            throw Failure("the server's preview is malformed")
        }
        // In the API, `places` are positions in logs, and `life` is a writer generation.
        let dots = try draft.matches.places.map { position in
            guard let node = Hex.decode(position.node).flatMap({ NodeID($0) }),
                let generation = UInt64(position.life, radix: 16)
            else { throw Failure("the server's preview is malformed") }
            return Dot(
                author: Author(node: node, generation: WriterGeneration(generation)),
                sequence: position.sequence)
        }
        let targets: [Erasure.Target] =
            try draft.prefixes.map {
                Erasure.Target(prefix: Array($0.utf8)[...], in: scope, mesh: mesh)
            }
            + Set(draft.keys.map { try RecordKey($0) }).sorted().map {
                Erasure.Target(key: $0, in: scope, mesh: mesh)
            }
        do {
            return try Erasure(
                of: targets, in: scope, before: draft.before, cutoffs: Context(dots), key: key,
                mesh: mesh)
        } catch {
            throw Failure("cannot sign the erasure for \(scope): \(error)")
        }
    }
}
