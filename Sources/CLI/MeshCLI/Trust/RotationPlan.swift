// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto
import MeshReplication
import MeshSetup
import MeshTrust

/// Decides which signed documents remain valid when a key is rotated.
///
/// A signature has no trustworthy date, so the next root document carries an allowlist of the
/// documents that the retired key signed legitimately. This type builds that list from what the
/// connected server reports, and prints it for the operator to review.
struct Survey {
    /// A document in the printed list, named by its node ID, ticket name or hash.
    private struct Line: Hashable, Comparable {
        let name: String
        let text: String

        static func < (lhs: Line, rhs: Line) -> Bool {
            (lhs.text, lhs.name) < (rhs.text, rhs.name)
        }
    }

    private static let tickets: String = "unused tickets"

    let role: KeysCommand.Rotate.Role
    let root: RootDocument
    /// The tickets that the key directory has recorded.
    let issued: [IssuedTicket]
    /// Whether to keep every valid certificate that the server reports (`--all`).
    let takesAll: Bool
    /// The values of `--include` and `--exclude`.
    let (also, except): (Set<String>, Set<String>)

    private(set) var stands: Set<Digest>
    private var kept: [String: Set<Line>] = [:]
    private var dropped: [String: Set<Line>] = [:]
    private var notes: [String] = []
    private let exceptByPrefix: [Substring: [String]]
    /// The members of `exclusions` that have matched a document.
    private var excepted: Set<String> = []

    init(
        _ role: KeysCommand.Rotate.Role, root: RootDocument, issued: [IssuedTicket],
        takesAll: Bool, also: [String], except: [String]
    ) {
        (self.role, self.root, self.issued, self.takesAll) = (role, root, issued, takesAll)
        (self.also, self.except) = (Set(also), Set(except))
        stands = Set(root.honours.entries)
        exceptByPrefix = Dictionary(grouping: except) { $0.prefix(8) }
    }

    /// What is wrong with `--include` or `--exclude`, if anything.
    var fault: String? {
        if role != .enrol, !also.isEmpty { return "--include applies only to 'rotate enrol'" }
        let unknown = except.subtracting(excepted)
        return unknown.sorted().first.map { "--exclude: no listed entry starts with \($0)" }
    }

    /// Fetches the documents that the key has signed, and ignores those that fail verification.
    mutating func look(_ client: NodeClient, _ folder: KeyFolder) async throws {
        switch role {
        case .enrol:
            let partitions: PartitionClients = try await PartitionClients(client)
            try await lookAtServers(partitions, folder)
            try await lookAtPolicies(client)
            for erasure in try await ErasureDocuments(partitions: partitions, root: root).all() {
                note(
                    "erasures", erasure.body, context: .erasure,
                    text: "\(erasure.scope), \(Console.date(erasure.before)): \(erasure.id)")
            }
            // Superseded changes are kept too: they authorise what a site wrote while in a group.
            let fleet: FleetState = try await FleetOverview.state(at: partitions.home, root: root)
            for change in fleet.changes.map(\.value) {
                note(
                    "changes of groups and seeds", change.document.body, context: .fleet,
                    text: "\(Console.date(change.created)): \(change.setting)")
            }
            try await lookAtSecrets(client, folder)
        case .revoke:
            for view in try await client.revocations().revocations {
                guard let bytes = Hex.decode(view.document),
                    let revocation = try? Revocation(decoding: bytes, root: root),
                    revocation.stands
                else { continue }
                note(
                    "revocations", revocation.body, context: .revocation,
                    text:
                        "\(view.site ?? "-")/\(view.node), \(Console.date(view.createdMs)): \(view.reason)"
                )
            }
        case .root: try await lookAtChannels(client, folder)
        case .secret: break
        }
    }

    private mutating func lookAtServers(_ partitions: PartitionClients, _ folder: KeyFolder)
        async throws
    {
        let certificates: [Certificate] = try await partitions.certificates(under: root)
        let recorded: Set<Digest> = Set(issued.compactMap(\.document))
        let servers: [EnrolmentEntry] = certificates.map {
            EnrolmentEntry($0, recorded: recorded, root: root)
        }
        let used: Set<Digest?> = Set(servers.map(\.ticket.document))
        let unused: [EnrolmentEntry] = issued.filter { !used.contains($0.document) }
            .map { EnrolmentEntry(unused: $0, root: root) }
        let included: Set<String> = try EnrolmentEntry.identifiers(
            of: also.sorted(), among: servers + unused)
        for (certificate, server) in zip(certificates, servers) {
            let document = Honours.name(of: certificate.ticket.body, for: .ticket)
            let isKept =
                server.isTrusted || included.contains(server.id) || (takesAll && certificate.stands)
            sort("servers", document, name: server.id, text: server.name, isKept: isKept)
            if !isKept, certificate.stands, notes.isEmpty {
                notes.append(
                    "\(folder.path) lacks the tickets of servers that become invalid; if you enrolled them from another copy of the keys, run 'meshctl keys refresh' first"
                )
            }
            if let approval = certificate.approval {
                tie(Honours.name(of: approval.body, for: .approval), to: document)
            }
        }
        try sortTickets(unused, included: included, approvals: ApprovalLog(folder: folder))
    }

    /// A server that has joined at an offline site is known only by its ticket.
    private mutating func sortTickets(
        _ unused: [EnrolmentEntry], included: Set<String>, approvals log: ApprovalLog
    ) throws {
        let approvals: [Digest: [Digest]] = try log.byTicket()
        for one in unused {
            let isKept: Bool = one.isTrusted || included.contains(one.id)
            guard let document = one.ticket.document else {
                guard !isKept else {
                    throw Failure(
                        "--include: the key directory lacks the hash of the ticket for \(one.name); let that server reach the centre first"
                    )
                }
                dropped[Self.tickets, default: []].insert(Line(name: one.id, text: one.name))
                continue
            }
            sort(Self.tickets, document, name: one.id, text: one.name, isKept: isKept)
            for approval in approvals[document] ?? [] { tie(approval, to: document) }
        }
        guard dropped[Self.tickets] != nil else { return }
        notes.append(
            "a server that has joined with such a ticket but has not reached this server is expelled with its writes; keep it with --include SITE/NAME"
        )
    }

    /// An approval stays valid exactly if its ticket does.
    private mutating func tie(_ approval: Digest, to ticket: Digest) {
        if stands.contains(ticket) { stands.insert(approval) } else { stands.remove(approval) }
    }

    /// Superseded policies count too: one with a retention period keeps the purge lists in force,
    /// and the latest valid one applies again if its successor is excluded. `/v1/namespaces` omits
    /// those that differ only in their options, so this reads the records.
    private mutating func lookAtPolicies(_ client: NodeClient) async throws {
        var after: String?
        repeat {
            let page: RecordsView = try await client.list(
                NamespacePolicy.meshNamespace, prefix: "namespaces/", after: after)
            for record in page.records {
                guard let document = try? PolicyDocument(decoding: Array(record.body), root: root),
                    document.stands(under: root)
                else { continue }
                note(
                    "policies", document.body, context: .definition,
                    text:
                        "\(document.namespace), \(Console.date(document.created)): \(document.settings.summary)"
                )
            }
            after = page.next
        } while after != nil
    }

    private mutating func lookAtSecrets(_ client: NodeClient, _ folder: KeyFolder) async throws {
        let history: SecretHistory = try SecretHistory(folder, root: root)
        for change in history.secrets.changes where change.isGood(under: root) {
            note(
                "changes of the secret", change.body, context: .secret,
                text: "epoch \(change.secret.epoch)")
        }
        let missing: [UInt32] = history.missingEpochs(
            upTo: try await client.minimalRoot().secretEpoch)
        guard !missing.isEmpty else { return }
        notes.append(
            "\(folder.path) lacks the mesh secret of epoch \(missing.map { "\($0)" }.joined(separator: ", ")); an offline server that has missed it could accept no later one, so run 'meshctl keys refresh' first"
        )
    }

    private mutating func lookAtChannels(
        _ client: NodeClient, _ folder: KeyFolder
    ) async throws {
        let fleet = try await FleetCharters(at: client, root: root)
        if let gap = fleet.gaps.first { throw Failure("\(gap); nothing was done") }
        var charters: [Charter] = fleet.charters
        for name in try folder.channels() {
            if let charter = try folder.charter(name) { charters.append(charter) }
        }
        for charter in charters where charter.stands {
            note(
                "publish key delegations", charter.body, context: .charter,
                text: "\(charter.channel), epoch \(charter.epoch)")
        }
    }

    private mutating func note(
        _ kind: String, _ body: [UInt8], context: SigningContext, text: String
    ) {
        let document = Honours.name(of: body, for: context)
        sort(kind, document, name: document.description, text: text, isKept: true)
    }

    private mutating func sort(
        _ kind: String, _ document: Digest, name: String, text: String, isKept: Bool
    ) {
        let words: [String] = exceptByPrefix[name.prefix(8)]?.filter { name.hasPrefix($0) } ?? []
        excepted.formUnion(words)
        let line = Line(name: String(name.prefix(8)), text: text)
        if isKept, words.isEmpty {
            stands.insert(document)
            kept[kind, default: []].insert(line)
        } else {
            stands.remove(document)
            dropped[kind, default: []].insert(line)
        }
    }

    func show() {
        func list(_ title: String, _ lines: Set<Line>) {
            Console.line("\(title):")
            for line in lines.sorted() { Console.line("  \(line.name)  \(line.text)") }
        }
        for (kind, lines) in kept.sorted(by: { $0.key < $1.key }) {
            list("\(kind) that stay valid", lines)
        }
        for (kind, lines) in dropped.sorted(by: { $0.key < $1.key }) {
            let what = kind == "servers" ? ", with everything they wrote" : ""
            list("! \(kind) that become invalid\(what)", lines)
        }
        for note in notes { Console.line("! \(note)") }
    }
}
