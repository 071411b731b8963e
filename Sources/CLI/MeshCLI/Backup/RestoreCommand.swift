// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshBackup
import MeshBasics
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshStore

struct RestoreCommand: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore a server or a namespace from a backup.",
        discussion: """
            With --data alone, rebuilds the server in a new or empty directory. Once started, it \
            catches up from its peers, so this undoes no mistaken write.

            With --namespace, compares the backup with a running server, shows the differences, \
            and after confirmation writes the old values back as new writes. Counters are set to \
            their old totals. Keys added since the backup are kept.

            An encrypted backup needs the key directory, except on the host that made it. \
            Without a key, --verify checks only that the file is whole, and says so. --decrypt \
            lets you restore on another host, while the keys stay on this one.

            FILE may also be a copy of mesh.sqlite made by sqlite3 with .backup or VACUUM INTO. \
            The data directory must then hold that server's keys.

            Examples:
              meshctl restore holdfast.backup --verify
              meshctl restore holdfast.backup --data /var/lib/mesh --keys keys
              meshctl restore holdfast.backup --decrypt | ssh new meshctl restore - --data DIR
              meshctl restore holdfast.backup --namespace menu --prefix drinks/
            """)

    @Argument(help: "The backup, or - for standard input.") var file: String
    @Flag(help: "Only check that the backup is intact.") var verify = false
    @Flag(help: "Only write the unencrypted archive to standard output.") var decrypt: Bool = false
    @Option(help: "A file whose first line is the passphrase, if the backup was made with one.")
    var passphraseFile: String?
    @OptionGroup var keys: KeysOption
    @OptionGroup(title: "Restoring values") var values: ValueOptions
    @OptionGroup var connection: Connection

    /// An outdated key directory is the right one for an old backup.
    var keyUse: KeyUse? { nil }

    func validate() throws {
        if decrypt, verify || values.namespace != nil || connection.data != nil {
            throw ValidationError(
                "--decrypt cannot be combined with --verify, --namespace or --data")
        }
        if verify, values.namespace != nil {
            throw ValidationError("--verify checks the whole backup; to preview, use --dry-run")
        }
        if !verify, !decrypt, values.namespace == nil, connection.data == nil {
            throw ValidationError(
                "give --data DIR to rebuild the server, --namespace to restore values, or --verify")
        }
    }

    func run() async throws {
        try Sodium.start()
        umask(0o077)
        var input = try BackupInput(file == "-" ? .standardInput : SystemFile(file))
        let directory = DataDirectory(Target.dataPath(connection.data))
        do {
            guard try unlock(&input) else { return }
            if decrypt {
                let output: SystemFile = try BackupCommand.stream(at: "-", isPlain: true)
                let summary: BackupSummary = try input.read(archive: output.write)
                try output.synchronizeUnlessPipe()
                Console.report("decrypted \(summary)")
            } else if let namespace = values.namespace {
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
        } catch let error as BackupError {
            throw Failure("\(input.name) \(error)")
        } catch  where error is StoreError || error is DirectoryError {
            throw Failure("\(error)")
        }
    }

    /// Returns false if `--verify` found no key, and has checked what it can without one.
    private func unlock(_ input: inout BackupInput) throws -> Bool {
        do {
            try input.unlock(
                keys: BackupKeys(keys: keys, connection: connection), passphraseFile: passphraseFile
            )
            return true
        } catch BackupError.locked where verify && keys.keys == nil && input.seal != nil {
            try input.verifyChecksum()
            Console.line(
                "\(input.name) is whole, but was not decrypted: \(input.seal?.label ?? ""). Only its checksum was checked; to check its content, give --keys DIR"
            )
            return false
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
