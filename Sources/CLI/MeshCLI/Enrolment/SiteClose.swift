// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCrypto
import MeshTrust

extension SiteCommand {
    struct Close: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "close", abstract: "Permanently remove all servers of a site.",
            discussion: """
                Use this for a site that has shut down, so that it is no longer reported as \
                offline. Its records on the connected server are kept.

                Run this against a central server. Running servers hand over their records and \
                leave, one at a time. It exits with 2 if any server has not confirmed that.

                If no server is reachable, they are revoked instead, and any of their writes that \
                the connected server has not received are discarded. Make sure that the site is \
                really gone and not just disconnected.
                """)

        @Argument(help: "The site.") var site: String
        @OptionGroup var keys: KeysOption
        @Flag(help: "Proceed even if all writes of one of its servers would be discarded.")
        var erase = false
        @Option(repeating: "the site's name") var consent: Consent
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .signature(by: .revoke) }

        /// A server to revoke, with the cutoffs up to which its logs remain valid.
        private struct PlannedRevocation {
            let name: String
            let unreachableSeconds: Double?
            let cutoffs: [Revocation.Cutoff]
            let certificates: [Certificate]

            var records: UInt64 { Console.saturatingSum(cutoffs.map(\.through)) }
        }

        private var signer: RevocationSigner {
            get throws {
                RevocationSigner(
                    folder: try keys.folder(for: connection), reason: siteClosureReason,
                    erases: erase)
            }
        }

        func run() async throws {
            try Sodium.start()
            let client = try connection.client()
            let shutdown = SiteShutdown(site: site, client: client)
            let members: [PeerView] = try await shutdown.members()
            if !members.isEmpty { await warnOfUnhandledEvents(client) }
            if members.contains(where: { $0.state != .away }) {
                try await shutdown.run(members, folder: signer.folder, consent: consent)
                return Console.report("\(site) is closed: its servers handed over to the centre")
            }
            var all = try await planRevocations(client)
            while !all.isEmpty {
                for server in all {
                    Console.line(
                        "\(server.name): unreachable for \(Console.age(server.unreachableSeconds)); records kept: \(server.records)"
                    )
                }
                let risk: String =
                    "any writes that these servers accepted since then will be discarded; it is unknown whether there are any, so wait if \(site) is only offline"
                try consent.require([risk], naming: site)
                // The site may have reconnected while the prompt was waiting.
                let latest = try await planRevocations(client)
                if latest.map(\.cutoffs) == all.map(\.cutoffs) { break }
                guard !consent.isGiven else {
                    throw Failure(
                        "new records from \(site) have just arrived, so the site may be back; nothing was done"
                    )
                }
                Console.line("The server's state changed while waiting for confirmation:")
                all = latest
            }
            for server in all {
                let documents = try signer.sign(server.cutoffs, of: server.certificates)
                _ = try await signer.submit(documents, of: server.name, to: client)
            }
            let names = all.map(\.name).joined(separator: ", ")
            Console.report(
                all.isEmpty ? "\(site) is closed already" : "\(site) is closed: \(names) revoked")
        }

        private func warnOfUnhandledEvents(_ client: NodeClient) async {
            do {
                for lease in try await client.leases(site: site).leases
                where lease.namespace != nil && (lease.backlog != 0 || !lease.failed.isEmpty) {
                    let backlog: String = lease.backlog.map { "up to \($0)" } ?? "unknown"
                    Console.line(
                        "! the service \(lease.name) may leave events unhandled for good (backlog: \(backlog); failed: \(lease.failed.count)); see: meshctl lease list --site \(site)"
                    )
                }
            } catch {
                Console.line("! it is unknown whether services have unhandled events: \(error)")
            }
        }

        private func planRevocations(_ client: NodeClient) async throws -> [PlannedRevocation] {
            let servers: [PeerView] = try await SiteShutdown(site: site, client: client).members()
            if servers.isEmpty { return [] }
            if let server = servers.first(where: { $0.state != .away }) {
                throw Failure(
                    "\(site)/\(server.node) is reachable again; nothing was done, so repeat this command"
                )
            }
            _ = try signer.folder.revokeKey()
            var all: [PlannedRevocation] = []
            for server in servers {
                let name = "\(site)/\(server.node)"
                let (_, certificates) = try await signer.folder.certificates(
                    of: server.id, from: client)
                let plan = try await client.revocationPlan(server.id)
                guard plan.unheld.isEmpty else {
                    throw Failure(
                        "the connected server does not replicate every scope that \(name) can write; run this against a central server (--url)"
                    )
                }
                let cutoffs = try signer.cutoffs(of: plan)
                try signer.refuseEmpty(cutoffs, of: name)
                all.append(
                    PlannedRevocation(
                        name: name, unreachableSeconds: server.stateSeconds, cutoffs: cutoffs,
                        certificates: certificates))
            }
            return all
        }
    }
}
