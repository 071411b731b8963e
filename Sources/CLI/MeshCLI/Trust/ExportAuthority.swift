// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshCrypto

struct ExportAuthority: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export-authority",
        abstract: "Copy the TLS authority to a directory with a passphrase of its own.",
        discussion: """
            A timer can run 'meshctl site renew-certificates' with the copy, so the passphrase of \
            the other keys never has to be stored.

            Example:
              meshctl site export-authority tls --passphrase-file tls.pass
            """)

    @Argument(help: "A new or empty directory for tls.crt and tls.key.") var directory: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The file whose first line is the new passphrase. Default: prompt for it.")
    var passphraseFile: String?

    func run() async throws {
        let (source, copy): (KeyDirectory, KeyDirectory) = (
            try keys.folder(), KeyDirectory(directory)
        )
        guard try copy.isEmpty else { throw Failure("\(directory) is not empty") }
        let certificate: [UInt8] = try source.read("tls.crt")
        let key: [UInt8] = try TLSAuthority.key(in: source)
        let passphrase: [UInt8] =
            try passphraseFile.map(Passphrase.read) ?? Passphrase.promptTwice(for: "the copy")
        let encrypted: [UInt8] = try PassphraseBox.encrypt(key, under: passphrase)
        try FileManager.default.createPrivateDirectory(directory)
        try copy.write(encrypted, "tls.key")
        try copy.write(certificate, "tls.crt")
        Console.line("wrote \(directory)/tls.crt and \(directory)/tls.key")
    }
}
