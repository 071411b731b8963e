// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto
import MeshReplication
import MeshSetup
import MeshTrust

/// What the keys of one role have signed so far, as a server shows it and as it verifies, and what
/// of it is to stand once they are retired.
struct Survey {
    /// One document, by what people call it: a server by its identity, any other by its hash.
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
    /// The tickets that the folder's note names.
    let issued: [IssuedTicket]
    /// Whether every certificate stands that the server shows.
    let takesAll: Bool
    /// Servers whose certificates stand all the same, and documents that do not.
    let (also, except): (Set<String>, Set<String>)

    private(set) var stands: Set<Digest>
    private var kept: [String: Set<Line>] = [:]
    private var dropped: [String: Set<Line>] = [:]
    private var notes: [String] = []
    private let exceptByPrefix: [Substring: [String]]
    /// The members of `except` that have matched a document.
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

    /// Why the choice cannot be followed; nil if it can.
    var fault: String? {
        if role != .enrol, !also.isEmpty { return "--include applies only to 'rotate enrol'" }
        let unknown = except.subtracting(excepted)
        return unknown.sorted().first.map { "--exclude: no listed entry starts with \($0)" }
    }

    /// Asks a server; what does not verify counts for nothing.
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
            // Superseded changes too: they admit what a site wrote while it was in a group.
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

    /// Says what stands and what does not.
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
