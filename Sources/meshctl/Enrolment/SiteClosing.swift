// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCrypto
import MeshTrust

extension SiteCommand {
    /// Takes a site out of the mesh whose boxes will not be back.
    struct Close: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Takes all servers of a site out of the mesh for ever.",
            discussion: """
                For a site that was given up, so that nobody is told that it is dark. What the server that is asked has of its
                records stays. A server that is still there first hands over what it has: run 'meshctl leave' on it. One that is
                away is revoked: writes of it that the server that is asked has not seen are discarded if it ever comes back. So
                make sure that the site is gone, and not only its line; and ask the centre.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The site.") var site: String
        @OptionGroup var keys: KeysOption
        @Flag(help: "Close it also where nothing that a server of it wrote would stand.")
        var erase = false
        @Option(help: "The site's name once more, instead of typing it when asked.")
        var confirm: String?

        /// A server that is to be revoked, and what stands of it.
        private struct Closing {
            let name: String
            let seconds: Double?
            let cuts: [Revocation.Cut]
            let certificates: [Certificate]

            var records: UInt64 {
                cuts.reduce(0) { sum, cut in
                    let (next, isOver) = sum.addingReportingOverflow(cut.through)
                    return isOver ? .max : next
                }
            }
        }

        private var signer: RevocationSigner {
            get throws {
                RevocationSigner(
                    folder: try keys.folder(for: connection), reason: "the site was closed",
                    erases: erase)
            }
        }

        func run() async throws {
            try Sodium.start()
            let client = try connection.client()
            var all = try await closings(client)
            while true {
                for one in all {
                    Console.line(
                        "\(one.name): away for \(Console.age(one.seconds)); \(one.records) records of it stay"
                    )
                }
                Console.line("! writes that they took since then, if any, are discarded")
                try Console.demand(site, given: confirm, to: "close it")
                // Somebody may have thought for long, and the site may be back.
                let now = try await closings(client)
                if now.map(\.cuts) == all.map(\.cuts) { break }
                guard confirm == nil else {
                    throw Failure("records of \(site) have come just now: nothing was done")
                }
                Console.line("What the server knows has changed meanwhile:")
                all = now
            }
            for one in all {
                let documents = try signer.sign(one.cuts, of: one.certificates)
                _ = try await signer.bring(documents, of: one.name, to: client)
            }
            let names = all.map(\.name).joined(separator: ", ")
            Console.complain("\(site) is closed: \(names) revoked")
        }

        /// What would be done, by what the server that is asked knows now.
        private func closings(_ client: NodeClient) async throws -> [Closing] {
            let servers = try await client.peers(site: site).peers.filter {
                $0.site == site && $0.state.isMember
            }
            guard !servers.isEmpty else {
                throw Failure("no server of a site '\(site)' is a member", code: 4)
            }
            if let one = servers.first(where: { $0.state != .away }) {
                throw Failure(
                    "\(site)/\(one.node) is still there: run 'meshctl leave' on it first, so that it hands over what it has"
                )
            }
            _ = try signer.folder.revokeKey()
            var all: [Closing] = []
            for server in servers {
                let name = "\(site)/\(server.node)"
                let (_, certificates) = try await signer.folder.certificates(
                    of: server.id, from: client)
                let plan = try await client.revocationPlan(server.id)
                guard plan.unheld.isEmpty else {
                    throw Failure(
                        "the server that is asked does not hold all that \(name) may have written; ask the centre (--url)"
                    )
                }
                let cuts = try signer.cuts(of: plan)
                try signer.refuseEmpty(cuts, of: name)
                all.append(
                    Closing(
                        name: name, seconds: server.stateSeconds, cuts: cuts,
                        certificates: certificates))
            }
            return all
        }
    }

    /// Says why there is no such thing, and what there is.
    struct Rename: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Says how a site gets another name.")

        @Argument(help: "The site.") var site: String
        @Argument(help: "Its new name.") var name: String

        func run() throws {
            throw Failure(
                """
                a site keeps its name: its servers' certificates and its records are signed with it. To have '\(name)' instead:
                  1. meshctl ticket create --site \(name) … for each box
                  2. on each box, one after the other: meshctl leave; then join with the new ticket
                  3. copy what is to go on: meshctl export NAMESPACE at \(site), meshctl import at \(name)
                  4. meshctl site close \(site), if a box of it is left
                """)
        }
    }
}
