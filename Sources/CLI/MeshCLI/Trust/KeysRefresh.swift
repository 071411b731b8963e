// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

struct KeysRefresh: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "refresh", abstract: "Update or rebuild a key directory from the mesh.",
        discussion: """
            Fetches the root document, the mesh secret and the tickets of enrolled servers, and \
            verifies each against the directory's own root keys. Run this against a central \
            server. No route reveals the mesh secret, so it is read from the server's data \
            directory, which works only on that host. Two of three root keys are enough to start \
            from; 'meshctl keys rotate all' then replaces the other keys.

            'keys rotate enrol' keeps every server whose ticket is recorded. A stolen enrol key \
            signs valid tickets too, so only those that an earlier rotation has kept are recorded \
            automatically. Review the others, and accept them with --include or --all.

            Private keys, unused tickets and the seeds of tickets are not in the mesh. Copy newer \
            keys from the directory that created them, or rotate them again with the root keys.

            Exits with 2 if the directory remains outdated.

            Example:
              meshctl keys refresh
            """)

    @OptionGroup var keys: KeysOption
    @Option(help: "Record the ticket of a server: SITE/NAME or a server ID. Repeatable.")
    var include: [String] = []
    @Flag(help: "Record the ticket of every server.") var all: Bool = false
    @Option(repeating: "the mesh's name, for --all") var consent: Consent
    @OptionGroup var connection: Connection

    func run() async throws {
        let (folder, client) = (try keys.folder(for: connection), try connection.client())
        let view: RootView = try await client.root()
        if !folder.hasFile("root") { try adoptRoot(in: folder, from: view) }
        let root: RootDocument = try refreshRoot(in: folder, from: view)
        var problems: [String] = try missingKeys(in: folder, root: root)
        problems += try await missingPublishKeys(in: folder, root: root, client)
        let hasEnrolKey: Bool = try !folder.keyFileNames(of: "enrol").isEmpty
        let hasRootKeys: Bool = try !folder.keyFiles(startingWith: "root-").isEmpty
        var absent: [String] = []
        // Any other directory, such as one that only revokes, issues no tickets.
        if hasEnrolKey || hasRootKeys || folder.hasFile("mesh.secret") {
            problems += try refreshSecrets(in: folder, root: root, serverEpoch: view.secretEpoch)
            problems += try await refreshTickets(in: folder, root: root, client)
            do { absent = try await refreshFleet(in: folder, root: root, client) } catch {
                absent = ["cannot compare the sites and channels: \(Failure.message(of: error))"]
            }
        }
        if hasRootKeys, !hasEnrolKey {
            problems.append(
                "the enrol key is missing, and a private key cannot be fetched: copy it from a backup, or run 'meshctl keys rotate all'"
            )
        }
        for problem in absent + problems { Console.line("! \(problem)") }
        guard problems.isEmpty else { throw Failure("\(folder.path) is still outdated", code: 2) }
        Console.report(
            absent.isEmpty
                ? "\(folder.path) is up to date with the connected server"
                : "\(folder.path) is refreshed, but incomplete")
    }

    /// Records the declared sites for later tickets, and reports keys that the directory never had.
    private func refreshFleet(
        in folder: KeyDirectory, root: RootDocument, _ client: NodeClient
    ) async throws -> [String] {
        let fleet: FleetState = try await FleetOverview.state(at: client, root: root)
        let memory = FleetMemory(fleet)
        var declared = try DeclaredSites(in: folder, merging: fleet)
        try declared.record(memory.sites, in: folder)
        var absent: [String] = try folder.keyFileNames(of: "revoke").isEmpty ? ["revoke.key"] : []
        if !memory.sites.isEmpty {
            absent += ["tls.key", "tls.crt"].filter { !folder.hasFile($0) }
        }
        let published: [String] = try await client.acceptingPartial.content().channels.map(
            \.channel)
        for channel in Set(published + memory.declared("channel")).sorted()
        where try folder.keyFiles(startingWith: "publish-\(channel)-").isEmpty {
            absent.append("publish-\(channel)-*.key")
        }
        guard !absent.isEmpty else { return [] }
        return ["not in \(folder.path), and not in the mesh: \(absent.joined(separator: ", "))"]
    }

    /// Takes the server's root document if it cannot have been signed without a key at hand.
    private func adoptRoot(in folder: KeyDirectory, from view: RootView) throws {
        guard let served = RootComparison.verified(view, mesh: nil), served.hasAllowlist else {
            throw Failure("the server's root document is incomplete or invalid; use another server")
        }
        let own: [Bytes32] = try folder.signingKeys("root-").map(\.publicKey.id)
        let others: Set<Bytes32> = Set(served.current.rootKeys).subtracting(own)
        guard others.count < Int(served.current.threshold) else {
            throw Failure(
                "\(folder.path) has no root document, and too few root keys of '\(served.name)' to verify the server's; copy more root-*.key there"
            )
        }
        try folder.write(served)
    }

    private func refreshRoot(in folder: KeyDirectory, from view: RootView) throws -> RootDocument {
        let localRoot: RootDocument = try folder.root()
        switch RootComparison(localRoot, view) {
        case .unrelated(let reason): throw Failure("\(reason); nothing was done")
        case .split(let served):
            throw Failure("\(RootComparison.splitProblem(localRoot, served)); nothing was done")
        case .unsent(let version):
            throw Failure(
                "the server has only version \(version) of the root document, and \(folder.path) has version \(localRoot.version); nothing was done (run: meshctl keys send)"
            )
        case .same:
            Console.line("root:     version \(localRoot.version)")
            return localRoot
        case .outdated(let serverRoot):
            // The server may have the root document but not yet the document's allowlist.
            guard localRoot.isSucceeded(by: serverRoot) else {
                throw Failure(
                    "the server lacks the retained signatures of its root document until it has linked with a peer; use another server"
                )
            }
            try folder.write(serverRoot)
            Console.line("root:     version \(serverRoot.version) (was \(localRoot.version))")
            return serverRoot
        }
    }

    /// Reports each role for which the directory holds only retired keys.
    private func missingKeys(in folder: KeyDirectory, root: RootDocument) throws -> [String] {
        try [KeyUse.Role.enrol, .revoke, .root].compactMap { role in
            let keyIDs: [Bytes32] = try folder.signingKeys(role.rawValue).map(\.publicKey.id)
            guard !keyIDs.isEmpty, Set(keyIDs).isDisjoint(with: role.keys(in: root)) else {
                return nil
            }
            let rotation: String =
                role == .root ? "" : ", or run 'meshctl keys rotate \(role)' or 'rotate all'"
            return
                "the \(role) key was replaced, and a private key cannot be fetched: copy \(role)-*.key from the directory that rotated it\(rotation)"
        }
    }

    private func missingPublishKeys(
        in folder: KeyDirectory, root: RootDocument, _ client: NodeClient
    ) async throws -> [String] {
        let channels: [String] = try folder.channels()
        guard !channels.isEmpty else { return [] }
        let fleet = try await FleetDelegations(of: channels, at: client, root: root)
        var problems: [String] = fleet.gaps
        for channel in channels {
            guard
                let epoch = fleet.delegations.filter({ $0.channel == channel }).map(\.epoch).max(),
                epoch > (try folder.delegation(channel)?.epoch ?? 0)
            else { continue }
            let prefix: String = "publish-\(channel)-\(epoch)-"
            guard try folder.signingKeys(prefix).isEmpty else { continue }
            problems.append(
                "the publish keys of '\(channel)' were replaced, and a private key cannot be fetched: copy \(prefix)*.key from the directory that rotated them, or run 'meshctl content rotate \(channel)' or 'meshctl keys rotate all'"
            )
        }
        return problems
    }

    private func refreshSecrets(
        in folder: KeyDirectory, root: RootDocument, serverEpoch: UInt32
    ) throws -> [String] {
        var history = try SecretHistory(folder, root: root)
        let old: MeshSecrets = history.secrets
        let hadSecret: Bool = folder.hasFile("mesh.secret")
        if let file = try ServerSecrets(connection) {
            do { history.merge(try file.changes(under: root)) } catch {
                return ["cannot take the mesh secret from \(file.path): \(error)"]
            }
        }
        if history.secrets != old { try history.save() }
        let epoch: UInt32 = history.secrets.newest.epoch
        guard folder.hasFile("mesh.secret") else {
            return ["the mesh secret is missing: run 'meshctl keys rotate secret' or 'rotate all'"]
        }
        Console.line(
            "secret:   epoch \(epoch)"
                + (epoch == old.newest.epoch || !hadSecret ? "" : " (was \(old.newest.epoch))"))
        guard epoch < serverEpoch else { return [] }
        return [
            "the mesh secret of epoch \(serverEpoch) is missing: run this on a server's host with --data, or run 'meshctl keys rotate secret' with --after-epoch"
        ]
    }

    /// Records the tickets of enrolled servers in the key directory. A stolen enrol key also signs
    /// valid tickets, so the operator must confirm every ticket that is not on the allowlist.
    private func refreshTickets(
        in folder: KeyDirectory, root: RootDocument, _ client: NodeClient
    ) async throws -> [String] {
        let recorded: Set<Digest> = Set(try folder.issuedTickets().compactMap(\.ticketHash))
        let (certificates, missing) = try await PartitionClients(allowingGaps: client)
            .reachableCertificates(under: root)
        let gaps: [String] = missing.map { "some tickets were not fetched, because \($0.message)" }
        let servers: [EnrolmentEntry] = certificates.filter(\.isTrusted).map {
            EnrolmentEntry($0, recorded: recorded, root: root)
        }
        let included: Set<String> = try EnrolmentEntry.identifiers(of: include, among: servers)
        let unrecorded: [EnrolmentEntry] = servers.filter { !$0.isRecorded }.sorted {
            $0.name < $1.name
        }
        var unconfirmed: [EnrolmentEntry] = unrecorded.filter {
            !$0.isKeptByDefault && !included.contains($0.id)
        }
        if !unconfirmed.isEmpty {
            Console.line("servers whose tickets were issued from another copy of the keys:")
            for server in unconfirmed {
                let date: String = Console.date(server.ticket.created)
                Console.line("  \(server.id.prefix(8))  \(server.name), issued \(date)")
            }
            if all {
                try consent.require(
                    ["rotations will keep these servers, even if a thief enrolled them"],
                    naming: root.name)
                unconfirmed = []
            }
        }
        let refused: Set<String> = Set(unconfirmed.map(\.id))
        var seen: Set<Digest?> = []
        let added: [IssuedTicket] = unrecorded.filter { !refused.contains($0.id) }.map(\.ticket)
            .filter { seen.insert($0.ticketHash).inserted }
        if let newest = added.map(\.created).max() {
            try SigningClock(.ticket, in: folder).advance(to: newest)
            try folder.recordIssued(added)
        }
        Console.line("tickets:  \(added.count) added")
        guard !refused.isEmpty else { return gaps }
        return gaps + [
            "'keys rotate enrol' would expel \(Console.count(refused.count, "server")) listed above; accept those that you enrolled with --include SITE/NAME or --all"
        ]
    }
}
