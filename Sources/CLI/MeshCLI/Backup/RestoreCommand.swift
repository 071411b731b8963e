// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshStore

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore a server or a namespace from a backup.",
        discussion: """
            With --data alone, rebuilds the server in a new or empty directory. Once started, it \
            catches up from its peers, so this undoes no mistaken write.

            With --namespace, compares the backup with a running server, shows the differences, \
            and after confirmation writes the old values back as new writes. Counters are set to \
            their old totals. Keys added since the backup are kept.

            FILE may also be a copy of mesh.sqlite made by sqlite3 with .backup or VACUUM INTO. \
            The data directory must then hold that server's keys.

            Examples:
              meshctl restore holdfast.tar --verify
              meshctl restore holdfast.tar --data /var/lib/mesh
              meshctl restore holdfast.tar --namespace menu --prefix drinks/
            """)

    @Argument(help: "The backup, or - for standard input.") var file: String
    @Flag(help: "Only check that the backup is intact.") var verify = false
    @Option(help: "A file whose first line is the passphrase of an encrypted backup.")
    var passphraseFile: String?
    @OptionGroup(title: "Restoring values") var values: ValueOptions
    @OptionGroup var connection: Connection

    func validate() throws {
        if verify, values.namespace != nil {
            throw ValidationError("--verify checks the whole backup; to preview, use --dry-run")
        }
        if !verify, values.namespace == nil, connection.data == nil {
            throw ValidationError(
                "give --data DIR to rebuild the server, --namespace to restore values, or --verify")
        }
    }

    func run() async throws {
        try Sodium.start()
        umask(0o077)
        let input = try BackupInput(path: file, passphraseFile: passphraseFile)
        let directory = DataDirectory(Target.dataPath(connection.data))
        do {
            if let namespace = values.namespace {
                try await NamespaceRestore(
                    namespace: namespace, options: values, client: connection.client()
                ).run(from: input, localKeys: directory)
            } else if !verify {
                try await ServerRestore(input: input, directory: directory).run()
            } else if input.isDatabase {
                _ = try await StagingArea.withTemporary { try $0.adopt(input, keysIn: directory) }
                Console.line("\(input.name) is intact: a copy of the database in \(directory.path)")
            } else {
                Console.line("\(input.name) is intact: \(try input.read())")
            }
        } catch  where error is StoreError || error is DirectoryError {
            throw Failure("\(error)")
        }
    }
}

/// Which values of a backup are written back, and how.
struct ValueOptions: ParsableArguments {
    @Option(help: "Write the old values of this namespace into a running server.")
    var namespace: String?
    @Option(help: "Only keys that start with this.") var prefix: String?
    @Option(sitesOr: "the server's own, or at a shard the original central site") var site:
        SiteSelection
    @Flag(help: "Only bring back deleted keys; keep the values that have changed.")
    var onlyDeleted = false
    @Flag(help: "Also delete the keys that were added since the backup.") var deleteAdded = false
    @Flag(help: "List every change and write nothing.") var dryRun = false
    @Option(repeating: "the namespace's name") var consent: Consent

    func validate() throws {
        guard let namespace else {
            guard prefix == nil, site.text == nil, !onlyDeleted, !deleteAdded, !dryRun else {
                throw ValidationError(
                    "--prefix, --site, --only-deleted, --delete-added and --dry-run need --namespace"
                )
            }
            return
        }
        if namespace.hasPrefix("_") {
            throw ValidationError("'\(namespace)' belongs to the mesh and cannot be written back")
        }
        if let site = site.name, !Name.isValid(site) {
            throw ValidationError("'\(site)' is not a valid site name")
        }
        if onlyDeleted, deleteAdded {
            throw ValidationError("give only one of --only-deleted and --delete-added")
        }
    }
}
