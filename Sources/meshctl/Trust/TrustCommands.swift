// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

/// Takes a server out of the mesh, whether it agrees or not.
struct Revoke: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Takes a stolen or broken server out of the mesh for ever.",
        discussion: """
            Signs with the revoke key in the directory of 'mesh create', and hands the revocation to a server, from which
            it goes to all. No server links with NODE again. Writes of NODE that the server that is asked has seen are
            kept; all others are discarded. So ask a server that holds all that NODE may write: the centre, or a neighbour
            of NODE. Apps that follow changes are to list anew afterwards. With --since, only writes with an earlier time
            are kept. NODE's own clock gave that time, and a thief may have set it back: look at what is left.

            Nobody is a member by NODE's tickets any more, also no other server that was made with a copy of one. Where
            NODE is the copy, and the other server is yours, give --keep-ticket; better still, replace the other too.

            A site that is cut off learns of it once its line is back, or from a stick: meshctl trust export.
            """)

    @OptionGroup var connection: Connection
    @Argument(help: "The server's name, SITE/NAME, or the beginning of its identity.")
    var node: String
    @OptionGroup var keys: KeysOption
    @Option(help: "Why, for those who ask 'meshctl why'.") var reason = ""
    @Option(help: "Nothing that NODE wrote since then stands: 2026-05-01T18:00:00Z.")
    var since: String?
    @Flag(help: "Let others be members that joined with the same ticket.") var keepTicket = false
    @Flag(help: "Show what would stand, and stop.") var dryRun = false
    @Flag(help: "Revoke NODE also where nothing that it wrote would stand.") var erase = false
    @Option(help: "The server's name once more, instead of typing it when asked.")
    var confirm: String?

    func validate() throws {
        guard reason.utf8.count <= Revocation.reasonBytesMax else {
            throw ValidationError("--reason has at most \(Revocation.reasonBytesMax) bytes")
        }
        if let since, Self.milliseconds(since) == nil {
            throw ValidationError("'\(since)' is not a time such as 2026-05-01T18:00:00Z")
        }
    }

    private static func milliseconds(_ text: String) -> UInt64? {
        guard let date = try? Date(text, strategy: .iso8601) else { return nil }
        return UInt64(max(0, date.timeIntervalSince1970 * 1000))
    }

    func run() async throws {
        try Sodium.start()
        let client = try connection.client()
        let folder = try keys.folder(for: connection)
        let signer = RevocationSigner(
            folder: folder, reason: reason, keepsTicket: keepTicket, erases: erase)
        let (victim, certificates) = try await folder.certificates(of: node, from: client)
        let time = since.flatMap(Self.milliseconds)
        Console.show(victim)
        var cuts: [Revocation.Cut]
        var isSelf: Bool
        while true {
            let plan = try await client.revocationPlan(victim.node.description, since: time)
            show(plan, of: victim)
            cuts = try signer.cuts(of: plan)
            isSelf = plan.isSelf
            if dryRun { return }
            _ = try folder.revokeKey()
            try signer.refuseEmpty(cuts, of: node)
            try Console.demand(victim.ticket.node, given: confirm, to: "revoke it")
            if confirm != nil { break }
            // Somebody may have thought for long: what has come meanwhile is shown, and asked for.
            let now = try await client.revocationPlan(victim.node.description, since: time)
            if try signer.cuts(of: now) == cuts { break }
            Console.line("What the server knows has changed meanwhile:")
        }
        let documents = try signer.sign(cuts, of: certificates)
        let name = victim.ticket.node
        // With the first of several it links with nobody any more, and keeps the others to itself.
        if isSelf, documents.count > 1 {
            throw Failure("\(name) is the very server that is asked: ask another (--url)")
        }
        let isNew = try await signer.bring(
            documents, of: "\(victim.ticket.site)/\(name)", to: client)
        Console.complain(
            isNew ? "\(name) is revoked" : "\(name) was revoked like this before")
    }

    /// The server says what it likes: a sum ends with the range.
    private static func sum(_ counts: [UInt64]) -> UInt64 {
        counts.reduce(0) { sum, count in
            let (next, isOver) = sum.addingReportingOverflow(count)
            return isOver ? .max : next
        }
    }

    /// The prompt is on standard error, so warnings go there too when the output is redirected.
    private func warn(_ text: String) {
        Console.line(text)
        if !Console.isTerminal { Console.complain(text) }
    }

    private func show(_ plan: RevocationPlanView, of victim: Certificate) {
        Console.line("What stands of its writes, as the server that is asked says:")
        // A server has a log for each day on which it was switched on.
        let rows = Dictionary(grouping: plan.logs, by: \.scope).sorted { $0.key < $1.key }.map {
            scope, logs in
            let (through, known) = (Self.sum(logs.map(\.through)), Self.sum(logs.map(\.known)))
            return ["  \(scope)", "\(logs.count)", "\(through) of \(known)"]
        }
        if rows.isEmpty { Console.line("  nothing") }
        Console.table(["  SCOPE", "LOGS", "RECORDS"], rows, noHeaders: rows.isEmpty)
        let (name, site) = (victim.ticket.node, victim.ticket.site)
        if plan.isSelf { warn("! \(name) is the very server that is asked") }
        if plan.neighbours.isEmpty { warn("! \(name) is the last server of \(site)") }
        if !plan.isSelf {
            warn(
                "! writes of \(name) that have not reached this server are discarded everywhere, even if they were acknowledged; if \(site) is offline, revoke at one of its other servers"
            )
        }
        for neighbour in plan.absent {
            warn("! \(neighbour) of \(site) is not there: what only it has of \(name) goes")
        }
        if !plan.unheld.isEmpty {
            warn(
                "! the server that is asked does not hold \(plan.unheld.joined(separator: ", ")): all that \(name) wrote there goes; better ask the centre, or a server of \(site) (--url)"
            )
        }
        if plan.logs.contains(where: { $0.through < $0.known }) {
            warn("! records that were acknowledged go")
        }
    }
}

/// Revocations by hand: for sites that no line reaches.
struct TrustCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "trust",
        abstract: "Shows revocations, and carries them and the root document by hand.",
        subcommands: [ListAll.self, ExportAll.self, ImportAll.self])

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Shows the servers that were revoked.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output

        func run() async throws {
            let view = try await connection.client().revocations()
            switch output.output {
            case .json: try Console.json(view)
            case .ndjson: for one in view.revocations { try Console.json(one) }
            case .name: for one in view.revocations { Console.line(one.node) }
            case .table, .wide:
                let rows = view.revocations.map { one in
                    [
                        one.node, one.site ?? "-", Console.date(one.createdMs),
                        String(one.id.prefix(8)), one.reason.isEmpty ? "-" : one.reason,
                    ]
                }
                Console.table(
                    ["NODE", "SITE", "REVOKED", "ID", "REASON"], rows, noHeaders: output.noHeaders)
            }
        }
    }

    struct ExportAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "export",
            abstract: "Writes the root document and all revocations to a file; nothing is secret.")

        @OptionGroup var connection: Connection
        @Argument(help: "The file to write.") var file: String

        func run() async throws {
            let client = try connection.client()
            var view = try await client.revocations()
            let root = try await client.root()
            view.root = root.document
            let data = try MeshJSON.encode(view) + [10]
            guard FileManager.default.createFile(atPath: file, contents: Data(data)) else {
                throw Failure("\(file) cannot be written")
            }
            Console.complain(
                "version \(root.version) of the root document and \(view.revocations.count) revocations are in \(file)"
            )
        }
    }

    struct ImportAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Hands what is in a file to a node, which verifies each document.")

        @OptionGroup var connection: Connection
        @Argument(help: "The file.") var file: String

        func run() async throws {
            guard let data = FileManager.default.contents(atPath: file) else {
                throw Failure("\(file) cannot be read")
            }
            guard let view = try? MeshJSON.decode(RevocationsView.self, from: data) else {
                throw Failure("\(file) is not a file of 'meshctl trust export'")
            }
            let client = try connection.client()
            try Sodium.start()
            if let root = view.root { try await bring(root, client) }
            var count = 0
            for (index, one) in view.revocations.enumerated() {
                guard let document = Hex.decode(one.document) else {
                    throw Failure("\(file): revocation \(index + 1) is not hexadecimal")
                }
                do { count += try await client.revoke(document).isNew ? 1 : 0 } catch let problem
                    as Problem
                {
                    throw Failure("\(file): revocation \(index + 1): \(problem.detail)")
                }
            }
            Console.complain("\(count) of \(view.revocations.count) revocations were new")
        }

        /// First of all, since later documents may be by keys that only it names.
        private func bring(_ text: String, _ client: NodeClient) async throws {
            guard let bytes = Hex.decode(text), let root = try? RootDocument(carried: bytes) else {
                throw Failure("\(file): the root document in it is malformed")
            }
            guard root.version > 1 else { return }
            do { try await client.take(root) } catch let problem as Problem {
                throw Failure("\(file): the root document: \(problem.detail)")
            }
        }
    }
}
