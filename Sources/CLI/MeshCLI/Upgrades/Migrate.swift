// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshCrypto
import MeshIdentity
import MeshSchema4
import MeshSetup
import MeshStore
import MeshTrust

struct Migrate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate", abstract: "Convert a stopped server's data from schema 4.",
        discussion: """
            Run it for every server with the same enrol.key and revoke.key. Converted servers cannot replicate with \
            unconverted ones. The old database is kept as mesh-schema4.sqlite. An interrupted run can be repeated. \
            Later schemas need no command.
            """)

    @Option(help: "The data directory (default: $MESH_DATA or /var/lib/mesh).") var data: String?
    @OptionGroup var keys: KeysOption
    @Flag(help: "Omit data that fails verification. Peers restore the records that they hold.")
    var skipInvalid = false

    private var directory: String { Target.dataPath(data) }

    func run() async throws {
        try Sodium.start()
        umask(0o077)
        do {
            let migration = try await asOwner(of: directory) {
                try Schema4Migration(directory: directory)
            }
            do { try await convert(migration) } catch {
                do { try await asOwner(of: directory) { try migration.cleanUp() } } catch {
                    Console.report("cannot remove the unfinished copy: \(error)")
                }
                throw error
            }
            try await asOwner(of: directory) { try migration.cleanUp() }
        } catch  where error is StoreError || error is DirectoryError {
            throw Failure("\(error)")
        }
    }

    private func convert(_ migration: Schema4Migration) async throws {
        guard try migration.isNeeded() else {
            return Console.line("\(directory) has no schema 4 database; nothing to convert")
        }
        let folder = try keys.folder()
        let root = try folder.root()
        let signers = Schema4Migration.Keys(
            root: root, enrol: try folder.enrolKey(of: root), revoke: try folder.revokeKey().key)
        let report = try await asOwner(of: directory) { try await migration.prepare(keys: signers) }
        for problem in report.invalid { Console.report(problem) }
        guard report.invalid.isEmpty || skipInvalid else {
            throw Failure("nothing was converted; use --skip-invalid to convert the rest")
        }
        // Record the servers' tickets, or the next key rotation would expel them and their data.
        let listed = Set(try folder.issuedTickets().map(\.serial))
        try folder.recordIssued(
            report.tickets.filter { !listed.contains($0.serial) }.map { IssuedTicket($0) })
        try await asOwner(of: directory) { try migration.commit() }
        Console.line(
            "converted \(directory) (records: \(report.records), tokens: \(report.tokens), revocations: \(report.revocations))"
        )
        Console.line("the old database is kept as \(migration.backup)")
    }
}
