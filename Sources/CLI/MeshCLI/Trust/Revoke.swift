// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCore
import MeshCrypto
import MeshReplication
import MeshSetup
import MeshTrust

struct Revoke: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke", abstract: "Shut out a stolen server. This can destroy its writes.",
        discussion: """
            For a server that is dead or broken, use 'meshctl replace', which discards nothing.

            Signs a revocation with the revoke key and sends it to the connected server, which \
            replicates it. No server links with the revoked one again. An offline site receives \
            the revocation when it reconnects, or from a file (see 'meshctl trust export').

            Writes of the revoked server that the connected server has received are kept. All \
            others are destroyed on every server, even if they were acknowledged with ack=site:2: \
            records and files vanish, and counters return to earlier values. So run this against a server \
            that replicates everything the revoked one can write: a central server, or another \
            server of its site. Change-feed consumers must resync afterwards.

            With --since, only earlier writes are kept. Their timestamps come from the revoked \
            server's clock, which an attacker may have set back, so review what remains. Token \
            revocations, namespace policies, erasures and group changes are kept if \
            another server has received them.

            The server's tickets are cancelled too, which removes any other server that joined \
            with a copy of one. If you are revoking the copy, use --keep-ticket to keep your own \
            server, or better, replace that server as well.

            If a restored or new centre does not know the server, only its ticket is cancelled. \
            That removes it, but discards no writes, so --since then exits with 2.

            Example:
              meshctl revoke shop1/server1 --reason stolen --dry-run
            """)

    @Argument(help: "The server: NAME, SITE/NAME, its ID or the name of its ticket.")
    var node: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The reason, which 'meshctl why' shows.") var reason = ""
    @Option(
        help: "Also discard the server's writes from this time on, such as 2026-05-01T18:00:00Z.")
    var since: String?
    @Flag(help: "Keep other servers that joined with the same ticket.") var keepTicket = false
    @Flag(help: "Show which writes would be kept, and change nothing.") var dryRun = false
    @Flag(help: "Proceed even if all of the server's writes would be discarded.") var erase = false
    @Option(repeating: "the server's name") var consent: Consent
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { dryRun ? .verification : .signature(by: .revoke) }

    func validate() throws {
        guard reason.utf8.count <= Revocation.reasonBytesMax else {
            throw ValidationError("--reason must be at most \(Revocation.reasonBytesMax) bytes")
        }
        if let since, Self.milliseconds(since) == nil {
            throw ValidationError(
                "invalid time '\(since)' for --since; use ISO 8601, such as 2026-05-01T18:00:00Z")
        }
    }

    private static func risk(to server: String) -> String {
        "\(server) will be shut out for good, and its unsent writes lost"
    }

    private static func milliseconds(_ text: String) -> UInt64? {
        guard let date = try? Date(text, strategy: .iso8601) else { return nil }
        return UInt64(max(0, date.timeIntervalSince1970 * 1000))
    }

    func run() async throws {
        let client = try connection.client()
        let folder = try keys.folder(for: connection)
        let signer = RevocationSigner(
            folder: folder, reason: reason, keepsTicket: keepTicket, erases: erase)
        let target: Certificate
        let certificates: [Certificate]
        switch try await ServerLookup(folder: folder, client: client).find(node) {
        case .known(let newest, let all): (target, certificates) = (newest, all)
        case .unseen(let tickets): return try await cancel(tickets, in: folder, at: client)
        }
        let time = since.flatMap(Self.milliseconds)
        Console.show(target)
        do { try warnOfOtherTickets(than: IssuedTicket(target.ticket), in: folder) } catch {
            warn("cannot check for other tickets: \(Failure.message(of: error))")
        }
        var cutoffs: [Revocation.Cutoff]
        var isSelf: Bool
        while true {
            let plan = try await client.revocationPlan(target.node.description, since: time)
            show(plan, of: target)
            cutoffs = try signer.cutoffs(of: plan)
            isSelf = plan.isSelf
            if dryRun { return }
            _ = try folder.revokeKey()
            try signer.refuseEmpty(cutoffs, of: node)
            try consent.require([Self.risk(to: target.ticket.fullName)], naming: target.ticket.node)
            if consent.isGiven { break }
            // Writes that arrived while the prompt was waiting change the plan, so confirm again.
            let latest = try await client.revocationPlan(target.node.description, since: time)
            if try signer.cutoffs(of: latest) == cutoffs { break }
            Console.line("The server's state changed while waiting for confirmation:")
        }
        let documents = try signer.sign(cutoffs, of: certificates)
        let name = target.ticket.node
        // A server stops linking after the first document that revokes it, so it could not
        // replicate the others.
        if isSelf, documents.count > 1 {
            throw Failure(
                "\(name) is the connected server; run this against another server (--url)")
        }
        let isNew = try await signer.submit(
            documents, of: "\(target.ticket.site)/\(name)", to: client)
        Console.report(
            isNew ? "\(name) is revoked" : "\(name) was already revoked with the same cutoff")
    }

    /// Cancels the ticket of a server that the centre has not seen. Its writes cannot be discarded,
    /// because that needs the node ID from its certificate.
    private func cancel(_ tickets: [IssuedTicket], in folder: KeyDirectory, at client: NodeClient)
        async throws
    {
        let unknown: String = "no server '\(node)' is known here"
        guard !keepTicket, try await client.status().role == "central" else {
            throw Failure(unknown, code: 4)
        }
        guard tickets.count == 1, let ticket = tickets.first else {
            let names: [String] = tickets.map { "\($0.name) (\(Console.date($0.created)))" }
            throw Failure(
                "\(unknown); give one of its tickets: \(names.joined(separator: ", "))", code: 4)
        }
        Console.line("server:    \(ticket.server)")
        Console.line("ticket:    \(ticket.name), issued \(Console.date(ticket.created))")
        warn(
            "the centre has not seen this server, so its ticket will be cancelled: its unsent writes are lost, and those that other servers hold are kept"
        )
        if dryRun { return }
        try consent.require([Self.risk(to: ticket.server)], naming: ticket.node)
        try await folder.cancel([ticket], reason: reason, at: client)
        Console.report("the ticket of \(ticket.node) is cancelled")
        warn(
            "if the server was stolen, repeat this command when \(ticket.site) has reconnected, and replace that site's TLS certificate"
        )
        guard since == nil else {
            throw Failure(
                "--since was not applied; repeat the command when the servers that hold writes of \(ticket.node) have reconnected",
                code: 2)
        }
    }

    private func warnOfOtherTickets(than own: IssuedTicket, in folder: KeyDirectory) throws {
        let tickets: [IssuedTicket] = try folder.issuedTickets().filter { $0.server == own.server }
        if tickets.contains(where: { $0.created < own.created }) {
            warn(
                "a host that this one has replaced becomes \(own.server) again, unless it is revoked; if 'meshctl peers' then shows it as away, replace or revoke \(own.server) once more"
            )
        }
        // A restored centre may know only the predecessor of the server that is meant.
        for later in tickets where later.created > own.created {
            warn(
                "this does not affect the later ticket for \(own.server) of \(Console.date(later.created)); for that host, run: meshctl revoke \(later.name)"
            )
        }
    }

    /// The prompt is on standard error, so warnings go there too when the output is redirected.
    private func warn(_ text: String) {
        Console.paragraph("! \(text)")
        if !Console.isTerminal, !Console.areStreamsMerged { Console.warn(text) }
    }

    private func show(_ plan: RevocationPlanView, of target: Certificate) {
        Console.line("Writes that will be kept, according to the connected server:")
        // A server has a log for each scope and writer generation, so they are summed by scope.
        let rows = Dictionary(grouping: plan.logs, by: \.scope).sortedByKey.map { scope, logs in
            let (through, known) = (
                Console.saturatingSum(logs.map(\.through)), Console.saturatingSum(logs.map(\.known))
            )
            return ["  \(scope)", "\(logs.count)", "\(through) of \(known)"]
        }
        if rows.isEmpty { Console.line("  nothing") }
        Console.table(["  SCOPE", "LOGS", "RECORDS"], rows, noHeaders: rows.isEmpty)
        let (name, site) = (target.ticket.node, target.ticket.site)
        if plan.isSelf { warn("\(name) is the connected server") }
        if plan.neighbours.isEmpty { warn("\(name) is the last server of \(site)") }
        if !plan.isSelf {
            warn(
                "writes of \(name) that have not reached this server are discarded everywhere, even if they were acknowledged; if \(site) is offline, revoke at one of its other servers"
            )
            warn(
                "that destroys records and files, and undoes changes to counters; if \(name) is dead and not stolen, do not revoke it, but run: meshctl replace \(site)/\(name) --out new.ticket"
            )
        }
        for neighbour in plan.absent {
            warn(
                "\(neighbour) of \(site) is unreachable: writes of \(name) that only it has received will be discarded"
            )
        }
        if !plan.unheld.isEmpty {
            warn(
                "the connected server does not replicate \(plan.unheld.joined(separator: ", ")): everything that \(name) wrote there will be discarded; use a central server or a server of \(site) instead (--url)"
            )
        }
        let truncated = plan.logs.filter { $0.through < $0.known }
        if !truncated.isEmpty { warn("acknowledged records will be discarded") }
        let truncatedScopes = truncated.compactMap { Scope($0.scope) }
        if truncatedScopes.contains(where: {
            [AppToken.namespace, NamespacePolicy.meshNamespace].contains($0.namespace)
        }) {
            warn(
                "token revocations and namespace policies stay in force if another server has received them; tokens that \(name) created after the cutoff are discarded, but earlier ones stay valid (run: meshctl token list)"
            )
        }
        if truncatedScopes.contains(where: { $0.namespace == PurgeList.namespace }) {
            warn(
                "purge lists will be discarded, and values that only they hide come back. Deletions and expiries stay in force if other servers have verified them (see Retention.md), and another central server has the lists now"
            )
        }
    }
}
