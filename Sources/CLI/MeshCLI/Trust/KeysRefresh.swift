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
        commandName: "refresh", abstract: "Update an old copy of the key directory from the mesh.",
        discussion: """
            Fetches the root document, the mesh secret and the tickets of enrolled servers, and \
            verifies each against the directory's own root keys. Run this against a central \
            server. No route reveals the mesh secret, so it is read from the server's data \
            directory, which works only on that host.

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
        let root: RootDocument = try refreshRoot(in: folder, from: view)
        var problems: [String] = try missingKeys(in: folder, root: root)
        problems += try await missingPublishKeys(in: folder, root: root, client)
        // A directory without the secret, such as one that only revokes, issues no tickets.
        if folder.hasFile("mesh.secret") {
            problems += try refreshSecrets(in: folder, root: root, serverEpoch: view.secretEpoch)
            problems += try await refreshTickets(in: folder, root: root, client)
        }
        for problem in problems { Console.line("! \(problem)") }
        guard problems.isEmpty else { throw Failure("\(folder.path) is still outdated", code: 2) }
        Console.report("\(folder.path) is up to date with the connected server")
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
            let rotation: String = role == .root ? "" : ", or run 'meshctl keys rotate \(role)'"
            return
                "the \(role) key was replaced, and a private key cannot be fetched: copy \(role)-*.key from the directory that rotated it\(rotation)"
        }
    }

    private func missingPublishKeys(
        in folder: KeyDirectory, root: RootDocument, _ client: NodeClient
    ) async throws -> [String] {
        var problems: [String] = []
        let channels: [String] = try folder.channels()
        guard !channels.isEmpty else { return [] }
        let fleet = try await FleetDelegations(of: channels, at: client, root: root)
        problems += fleet.gaps
        for channel in channels {
            guard
                let epoch = fleet.delegations.filter({ $0.channel == channel }).map(\.epoch).max(),
                epoch > (try folder.delegation(channel)?.epoch ?? 0)
            else { continue }
            let prefix: String = "publish-\(channel)-\(epoch)-"
            guard try folder.signingKeys(prefix).isEmpty else { continue }
            problems.append(
                "the publish keys of '\(channel)' were replaced, and a private key cannot be fetched: copy \(prefix)*.key from the directory that rotated them, or run 'meshctl content rotate \(channel)'"
            )
        }
        return problems
    }

    private func refreshSecrets(
        in folder: KeyDirectory, root: RootDocument, serverEpoch: UInt32
    ) throws -> [String] {
        var history = try SecretHistory(folder, root: root)
        let old: MeshSecrets = history.secrets
        if let file = try ServerSecrets(connection) {
            do { history.merge(try file.changes(under: root)) } catch {
                return ["cannot take the mesh secret from \(file.path): \(error)"]
            }
        }
        if history.secrets != old { try history.save() }
        let epoch: UInt32 = history.secrets.newest.epoch
        Console.line(
            "secret:   epoch \(epoch)"
                + (epoch == old.newest.epoch ? "" : " (was \(old.newest.epoch))"))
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
                try consent.require(root.name, to: "record their tickets as yours")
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
