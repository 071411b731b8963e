// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshBackup
import MeshBasics
import MeshClient
import MeshCrypto

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up a running server to a file.",
        discussion: """
            The backup is a tar archive of the server's records at one moment, and of its keys: \
            whoever can read it can act as this server. FILE is replaced only after the new backup \
            has been read back and verified. The command needs the admin socket, on this host or \
            through an SSH context.

            Examples:
              meshctl backup /var/backups/holdfast.tar
              meshctl backup - --passphrase-file backup.pass | ssh vault 'cat > centre.backup'
            """)

    @Argument(help: "The file to write, or - for standard output.") var file: String
    @Flag(help: "Include the files of published content.") var content = false
    @Flag(help: "Encrypt the backup with a passphrase, which is prompted for.") var encrypt = false
    @Option(help: "Encrypt the backup with the passphrase on the first line of this file.")
    var passphraseFile: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        try Sodium.start()
        // A low priority keeps the backup from slowing a server on the same host.
        setpriority(Int32(PRIO_PROCESS.rawValue), 0, 10)
        let client = try connection.client()
        let passphrase =
            try passphraseFile.map(Passphrase.read)
            ?? (encrypt ? Passphrase.promptTwice(for: "the backup") : nil)
        let suffix = passphrase == nil ? "" : ", encrypted"
        if let stream = try openStream() {
            var verifier = BackupVerifier(name: "the backup from the server")
            try await download(from: client, passphrase: passphrase) { archive, output in
                try verifier.consume(archive)
                try stream.write(output)
            }
            try stream.synchronizeUnlessPipe()
            Console.report("backed up \(try verifier.finish())\(suffix)")
        } else {
            let draft = try DraftFile(replacing: file)
            try await download(from: client, passphrase: passphrase) { try draft.write($1) }
            let summary = try BackupInput(draft.reopen()) { [passphrase ?? []] }.read()
            try draft.commit()
            Console.line("backed up \(summary)\(suffix)")
        }
        do {
            try await client.confirmBackup()
        } catch {
            Console.report("! the backup is complete, but the server did not record it: \(error)")
        }
    }

    /// - Parameter receive: gets each piece of the archive, and the bytes to store for it.
    private func download(
        from client: NodeClient, passphrase: [UInt8]?, receive: ([UInt8], [UInt8]) throws -> Void
    ) async throws {
        var encryptor: BackupCipher.Encryptor?
        do { encryptor = try passphrase.map(BackupCipher.Encryptor.init) } catch {
            throw Failure("cannot encrypt the backup: \(error)")
        }
        var hasStarted = false
        do {
            try await client.backup(includingContent: content) {
                hasStarted = true
                try receive($0, encryptor?.encrypt($0) ?? $0)
            }
        } catch ClientError.unreachable(let reason) where hasStarted {
            throw Failure(
                "the backup is incomplete: \(reason); the server logs the cause as backup_failed")
        }
        if let end = encryptor?.finish() { try receive([], end) }
    }

    /// Standard output, a pipe or a device; nil for a regular file.
    private func openStream() throws -> SystemFile? {
        guard file == "-" || !DraftFile.canReplace(file) else { return nil }
        let stream: SystemFile = file == "-" ? .standardOutput : try DraftFile.stream(at: file)
        guard isatty(stream.descriptor) == 0 else {
            throw Failure("a backup cannot be written to a terminal; redirect it or name a file")
        }
        return stream
    }
}
