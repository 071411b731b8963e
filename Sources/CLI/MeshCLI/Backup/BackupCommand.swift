// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshBasics
import MeshClient
import MeshCrypto

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up a running server to a file.",
        discussion: """
            The backup holds the server's records at one moment, and its keys. It is encrypted to \
            the mesh's public keys, so making it needs no secret. The key directory opens it, and \
            so do enough root keys or, while it lasts, the host that made it.

            FILE is replaced only after the new backup has been read back and verified. The \
            command needs the admin socket, on this host or through an SSH context.

            Examples:
              meshctl backup /var/backups/holdfast.backup
              meshctl backup - | ssh vault 'cat > centre.backup'
            """)

    @Argument(help: "The file to write, or - for standard output.") var file: String
    @Flag(help: "Include the files of published content.") var content = false
    @Flag(help: "Encrypt with a passphrase instead, which is prompted for.") var encrypt = false
    @Option(help: "Encrypt with the passphrase on the first line of this file instead.")
    var passphraseFile: String?
    @Flag(help: "Write an unencrypted tar archive. Anyone with it can act as the server.")
    var plain: Bool = false
    @OptionGroup var connection: Connection

    func validate() throws {
        if plain, encrypt || passphraseFile != nil {
            throw ValidationError("give either --plain or a passphrase")
        }
    }

    func run() async throws {
        try Sodium.start()
        // A low priority keeps the backup from slowing a server on the same host.
        setpriority(Int32(PRIO_PROCESS.rawValue), 0, 10)
        var encryption: BackupEncryption = try await chooseEncryption()
        let client = try connection.client()
        if let stream = try openStream() {
            var verifier = BackupVerifier(name: "the backup from the server")
            try await download(from: client, through: &encryption) { archive, output in
                try verifier.consume(archive)
                try stream.write(output)
            }
            try stream.synchronizeUnlessPipe()
            Console.report("backed up \(try verifier.finish()), \(encryption.description)")
        } else {
            let draft: DraftFile = try await openDraft(for: client)
            try await download(from: client, through: &encryption) { try draft.write($1) }
            let summary = try BackupInput(draft.reopen(), key: encryption.key).read()
            try draft.commit()
            Console.line("backed up \(summary), \(encryption.description)")
        }
        do {
            try await client.confirmBackup()
        } catch {
            Console.warn("the backup is complete, but the server did not record it: \(error)")
        }
    }

    private func chooseEncryption() async throws -> BackupEncryption {
        if plain { return BackupEncryption() }
        let passphrase: [UInt8]? =
            try passphraseFile.map(Passphrase.read)
            ?? (encrypt ? Passphrase.promptTwice(for: "the backup") : nil)
        if let passphrase { return try BackupEncryption(passphrase: passphrase) }
        return BackupEncryption(hostKey: await HostKey(connection)?.readOrCreate()?.publicKey.id)
    }

    /// Only a backup of the same server is replaced without consent.
    private func openDraft(for client: NodeClient) async throws -> DraftFile {
        guard let old = Secret.find(at: file) else {
            var status = stat()
            let isEmpty: Bool = stat(file, &status) != 0 || status.st_size == 0
            let risk: String = "\(file) is not a backup, and what it holds will be lost"
            return try DraftFile(replacing: file, risks: isEmpty ? [] : [risk])
        }
        if old == .lockedBackup, encrypt || passphraseFile != nil {
            return try DraftFile(replacing: file, with: old)
        }
        let own: StatusView = try await client.status()
        return try DraftFile(
            replacing: file, with: .backup(of: "\(own.site)/\(own.node)", mesh: own.meshId))
    }

    /// - Parameter receive: gets each piece of the archive, and the bytes to store for it.
    private func download(
        from client: NodeClient, through encryption: inout BackupEncryption,
        receive: ([UInt8], [UInt8]) throws -> Void
    ) async throws {
        var hasStarted = false
        do {
            try await client.backup(includingContent: content) {
                hasStarted = true
                try receive($0, encryption.encrypt($0))
            }
        } catch ClientError.unreachable(let reason) where hasStarted {
            throw Failure(
                "the backup is incomplete: \(reason); the server logs the cause as backup_failed")
        }
        try receive([], encryption.finish())
    }

    /// Standard output, a pipe or a device; nil for a regular file.
    private func openStream() throws -> SystemFile? {
        DraftFile.canReplace(file) && file != "-" ? nil : try Self.stream(at: file, isPlain: plain)
    }

    /// - Parameter isPlain: whether to close a file that a shell has opened to other users.
    static func stream(at file: String, isPlain: Bool) throws -> SystemFile {
        let stream: SystemFile = file == "-" ? .standardOutput : try DraftFile.stream(at: file)
        guard isatty(stream.descriptor) == 0 else {
            throw Failure("a backup cannot be written to a terminal; redirect it or name a file")
        }
        var status = stat()
        if isPlain, fstat(stream.descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            status.st_mode & 0o077 != 0, fchmod(stream.descriptor, status.st_mode & 0o700) != 0
        {
            throw Failure.system("set the mode of", stream.name)
        }
        return stream
    }
}
