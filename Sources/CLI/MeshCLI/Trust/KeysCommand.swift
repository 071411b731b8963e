// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshBasics
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys", abstract: "Inspect and rotate the mesh's keys.",
        subcommands: [Status.self, Rotate.self, Send.self, KeysRefresh.self, KeysMerge.self])

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show the current keys and which of them are in the key directory.",
            discussion: """
                If a server is reachable, its root document version is shown too. Servers link \
                only when their versions match, so every server that 'meshctl peers' shows as \
                alive has that version.

                Example:
                  meshctl keys status
                """)

        @OptionGroup var keys: KeysOption
        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let folder = try keys.unlockedFolder(for: connection)
            let report = try await KeysReport(folder, connection)
            try output.document(report, names: [report.mesh]) { report.show() }
        }
    }

    struct Send: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "send", abstract: "Send the root document and mesh secret to a server.",
            discussion: """
                The server replicates them to the rest of the mesh. Changes to the mesh secret are \
                sent only over the admin socket.

                To update an offline site, take a copy of the key directory there without the \
                *.key files. It needs the files root and honours-*, and for the secret also \
                mesh.secret and secrets.
                """)

        @OptionGroup var keys: KeysOption
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .verification }

        func run() async throws {
            let (folder, client) = (try keys.folder(for: connection), try connection.client())
            let root = try folder.root()
            try await client.install(root, within: connection.timeout)
            guard folder.hasFile("mesh.secret") else { return }
            guard try await connection.reachesAdminSocket(client) else {
                return Console.report("the mesh secret was not sent; that needs the admin socket")
            }
            try await client.install(try folder.secrets(of: root), within: connection.timeout)
        }
    }
}

extension KeysCommand {
    struct Rotate: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "rotate", abstract: "Replace one or all of the mesh's keys.",
            discussion: """
                Signs the next version of the root document, writes it to the key directory and \
                sends it to the connected server, which replicates it. Each server restarts \
                briefly to apply it. The key directory must hold the threshold number of root \
                keys.

                A signature has no trustworthy date, so the new version lists the documents signed \
                by the old key that remain valid. All others become invalid, and servers whose \
                certificates are not listed are removed with all their writes. 'rotate enrol' \
                lists the certificates of the tickets recorded in the key directory, plus those \
                given with --include. Review every line, and use --exclude for anything that an \
                attacker signed. Run this against a central server, which knows every server.

                Unused tickets become invalid. A server that joined at an offline site still \
                appears as an unused ticket, so keep it with --include. If you miss it, rotate \
                again with --include: it is readmitted and delivers its writes.

                Roles:
                  all     Everything but the root keys: enrol, revoke, secret, the
                          publish keys and the TLS authority. Rotate them if the key
                          directory is stolen or lost. Needs the admin socket.
                  enrol   Signs tickets, policies and settings.
                  revoke  Signs revocations.
                  root    Signs the root document. Rotate it if one root key is lost
                          and enough others remain.
                  secret  Is required to start a link handshake. Rotate it if a server
                          is stolen. Needs only the enrol key and the admin socket.
                          The last eight secrets are accepted, so an offline site can
                          catch up; a stolen one stops working after eight rotations.

                To rotate one channel's publish keys, use 'meshctl content rotate'.

                Example:
                  meshctl keys rotate enrol --dry-run
                """)

        enum Role: String, ExpressibleByArgument, CaseIterable {
            case enrol, revoke, root, secret, all

            func covers(_ other: Role) -> Bool { self == other || (self == .all && other != .root) }
        }

        @Argument(help: "The key to rotate.") var role: Role
        @OptionGroup var keys: KeysOption
        @Option(
            name: [.customLong("include"), .long],
            help:
                "Keep a server or an unused ticket: SITE/NAME, a server ID or a ticket name. Repeatable."
        )
        var also: [String] = []
        @Option(
            name: [.customLong("exclude"), .long],
            help: "Invalidate a document: a prefix of a name that --dry-run shows. Repeatable.")
        var except: [String] = []
        @Flag(help: "Keep every certificate that the server reports.") var all = false
        @Option(help: "For the secret: accept this epoch from the server without proof.")
        var afterEpoch: UInt32?
        @Flag(help: "Show what would remain valid, and change nothing.") var dryRun = false
        @Option(repeating: "the mesh's name") var consent: Consent
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .rotation }

        func validate() throws {
            guard afterEpoch == nil || role.covers(.secret) else {
                throw ValidationError(
                    "--after-epoch applies only to 'rotate secret' and 'rotate all'")
            }
        }

        func run() async throws {
            let folder = try keys.folder(for: connection)
            let root = try folder.root()
            let client = try connection.client()
            var served: UInt32 = 0
            if role.covers(.secret) { served = try await secretEpoch(folder, root, client: client) }
            if role == .secret {
                if dryRun {
                    let own: UInt32 = try SecretHistory(folder, root: root).secrets.newest.epoch
                    return Console.line("the mesh secret is at epoch \(max(own, served))")
                }
                try consent.require(
                    ["a server that misses eight rotations of the secret is shut out"],
                    naming: root.name)
                return try await changeSecret(folder, root, after: served, client: client)
            }
            var plan = try await makePlan(client, folder, root: root)
            try plan.review()
            if dryRun { return }
            let signers = try folder.rootKeys(of: root, for: "a new root document")
            while true {
                let subject: String = role == .all ? "these keys" : "the \(role.rawValue) key"
                try consent.require(
                    ["only the listed documents of \(subject) stay valid"], naming: root.name)
                // Documents that arrived while the prompt was waiting need confirmation too.
                let latest = try await makePlan(client, folder, root: root)
                if latest.allowlist == plan.allowlist { break }
                plan = latest
                Console.line("The server's state changed while waiting for confirmation:")
                try plan.review()
                if consent.isGiven {
                    throw Failure("nothing was done; review the changes and run the command again")
                }
            }
            let next = try successor(
                of: root, keeping: plan.allowlist, signers: signers, in: folder)
            try plan.publishKeys?.createKeys(in: folder)
            try folder.write(next)
            Console.report(
                "wrote version \(next.version) of the root document to \(folder.path)/root")
            try await install(next, from: folder, at: client)
            guard role == .all else { return }
            do {
                try await changeSecret(folder, next, after: served, client: client)
                try await TLSAuthority.replace(in: folder, fleet: plan.fleet, client: client)
            } catch { throw unfinished(error) }
        }

        /// Says how to finish a rotation that the key directory already has, and returns the error.
        private func unfinished(_ error: any Error) -> any Error {
            let rest: String = role == .all ? ", and then this command again" : ""
            Console.warn("old keys may still work; to finish, run 'meshctl keys send'\(rest)")
            return error
        }

        /// Sends a new version. If another came first, the key directory takes that one instead.
        private func install(_ next: RootDocument, from folder: KeyDirectory, at client: NodeClient)
            async throws
        {
            do { try await client.install(next, within: connection.timeout) } catch {
                // The first error stands unless the server proves that it has a rival version.
                guard (error as? Problem)?.status != 403,
                    let rival = try? await client.rival(of: next, within: connection.timeout)
                else { throw unfinished(error) }
                try folder.write(rival)
                throw Failure(
                    "another rotation came first, so this one had no effect. \(folder.path) now has the server's version \(rival.version); run 'meshctl keys refresh', and rotate again"
                )
            }
        }

        private func makePlan(
            _ client: NodeClient, _ folder: KeyDirectory, root: RootDocument
        ) async throws -> RotationPlan {
            var plan = RotationPlan(
                role, root: root, issued: try folder.issuedTickets(), keepsAll: all,
                inclusions: also,
                exclusions: except)
            try await plan.collect(client, folder)
            if let fault = plan.usageError { throw Failure(fault) }
            return plan
        }

        /// Returns the server's epoch, after checking that a new secret can follow it.
        private func secretEpoch(
            _ folder: KeyDirectory, _ root: RootDocument, client: NodeClient
        ) async throws -> UInt32 {
            if !dryRun, try await !connection.reachesAdminSocket(client) {
                throw Failure(
                    "the mesh secret can be sent only over the admin socket; use --socket or --data instead of a URL"
                )
            }
            let history = try SecretHistory(folder, root: root)
            let own: UInt32 = history.secrets.newest.epoch
            let served: UInt32 = try await client.minimalRoot().secretEpoch
            if let afterEpoch, afterEpoch != served {
                throw Failure(
                    "--after-epoch is \(afterEpoch), but the server reports secret epoch \(served); nothing was done"
                )
            }
            if afterEpoch == nil {
                try history.verify(served: served, by: ServerSecrets(connection))
            }
            if own < served {
                Console.warn(
                    "\(SecretHistory.problem(in: folder.path, epoch: own, served: served)). The new secret will follow the server's"
                )
            }
            return served
        }

        private func changeSecret(
            _ folder: KeyDirectory, _ root: RootDocument, after served: UInt32, client: NodeClient
        ) async throws {
            var history = try SecretHistory(folder, root: root)
            let change: SecretDocument = try history.rotate(after: served)
            let epoch: UInt32 = change.secret.epoch
            try history.save()
            Console.report("wrote the secret of epoch \(epoch) to \(folder.path)/secrets")
            guard
                try await client.install(history.secrets, within: connection.timeout).contains(
                    change)
            else {
                throw Failure(
                    "the server did not accept the new secret, because it has another of epoch \(epoch) or refused an earlier one; run 'meshctl keys refresh', and rotate again"
                )
            }
            Console.line("the mesh secret is at epoch \(epoch)")
        }
    }
}

extension KeysCommand.Rotate {
    /// Creates the role's new keys, and signs the version of the root document that names them.
    private func successor(
        of root: RootDocument, keeping allowlist: Set<Digest>, signers: [SigningKey],
        in folder: KeyDirectory
    ) throws -> RootDocument {
        let (number, current) = (root.version + 1, root.current)
        var signers = signers
        var (roots, enrol, revoke) = (current.rootKeys, current.enrolKeys, current.revokeKeys)
        func make(_ name: String) throws -> SigningKey {
            let key = try KeyDirectory.newKey()
            try folder.writeSecret(key.seed.array, name)
            return key
        }
        if role.covers(.enrol) { enrol = [try make("enrol-\(number).key").publicKey.id] }
        if role.covers(.revoke) { revoke = [try make("revoke-\(number).key").publicKey.id] }
        if role == .root {
            let new = try roots.indices.map { try make("root-\(number)-\($0 + 1).key") }
            roots = new.map(\.publicKey.id)
            signers += new
        }
        let now = SigningClock.now
        do {
            return try root.next(
                created: now, threshold: current.threshold, roots: roots, enrol: enrol,
                revoke: revoke, allowlist: Allowlist(allowlist), signers: signers)
        } catch {
            throw Failure("\(error)")
        }
    }
}
