// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshCore
import MeshCrypto
import MeshProcess
internal import Synchronization

/// Encrypts and decrypts key files with a passphrase from a prompt or a file.
enum Passphrase {
    /// The environment variable with which a script names a passphrase file.
    static let variable = "MESH_PASSPHRASE_FILE"

    /// The passphrase that was last chosen or accepted. New keys are encrypted with it too.
    private static let cached = Mutex<[UInt8]?>(nil)

    /// Obtains the passphrase for a new key directory.
    ///
    /// - Returns: false if there is neither a passphrase file nor a terminal.
    static func choose() throws -> Bool {
        if let passphrase = try fromFile() {
            cached.withLock { $0 = passphrase }
            return true
        }
        guard Console.isInteractive else { return false }
        let first = try promptTwice(for: "the keys")
        cached.withLock { $0 = first }
        return true
    }

    static func promptTwice(for subject: String) throws -> [UInt8] {
        let first = try readHidden("passphrase for \(subject): ")
        guard first.count >= PassphraseBox.passphraseBytesMin else {
            throw Failure(
                "the passphrase must have at least \(PassphraseBox.passphraseBytesMin) bytes; five random words make a good one"
            )
        }
        guard try readHidden("repeat the passphrase: ") == first else {
            throw Failure("the passphrases do not match; nothing was created")
        }
        return first
    }

    /// Encrypts a secret with the cached passphrase, or returns it unchanged if there is none.
    static func encrypt(_ secret: [UInt8]) throws -> [UInt8] {
        guard let cached = cached.withLock({ $0 }) else { return secret }
        do { return try PassphraseBox.encrypt(secret, under: cached) } catch {
            throw Failure("cannot encrypt the keys: \(error)")
        }
    }

    /// Decrypts the content of a key file, or returns it unchanged if it is not encrypted.
    static func decrypt(_ bytes: [UInt8], _ path: String) throws -> [UInt8] {
        guard PassphraseBox.isEncrypted(bytes) else { return bytes }
        if let cached = cached.withLock({ $0 }),
            let secret = try? PassphraseBox.decrypt(bytes, with: cached)
        {
            return secret
        }
        guard let passphrase = try fromFile() ?? promptIfTerminal(path) else {
            throw Failure(
                "\(path) is encrypted: run this on a terminal, or set $\(variable) to a file that contains the passphrase"
            )
        }
        do {
            let secret = try PassphraseBox.decrypt(bytes, with: passphrase)
            cached.withLock { $0 = passphrase }
            return secret
        } catch {
            throw Failure("\(path): \(error)")
        }
    }

    private static func fromFile() throws -> [UInt8]? {
        try ProcessInfo.processInfo.environment[variable].map(read)
    }

    /// Reads the first line of a file that only its owner may read.
    static func read(from path: String) throws -> [UInt8] {
        let bytes: [UInt8] = try SecretFile(path).read()
        let line = Array(bytes.prefix { $0 != 10 && $0 != 13 })
        guard line.count >= PassphraseBox.passphraseBytesMin else {
            throw Failure(
                "\(path): the passphrase on the first line must have at least \(PassphraseBox.passphraseBytesMin) bytes"
            )
        }
        return line
    }

    static func promptIfTerminal(_ path: String) throws -> [UInt8]? {
        guard Console.isInteractive else { return nil }
        return try readHidden("passphrase for \(path): ")
    }

    /// The byte that Ctrl-C sends.
    private static let interrupt: UInt8 = 3

    private static func readHidden(_ prompt: String) throws -> [UInt8] {
        StandardStream.errors.write(prompt.visible.utf8)
        var original = termios()
        guard tcgetattr(STDIN_FILENO, &original) == 0 else {
            throw Failure("cannot prompt for the passphrase: standard input is not a terminal")
        }
        var noEcho = original
        // Ctrl-C ends the line instead of killing the process, so that echo is always restored.
        noEcho.c_lflag &= ~tcflag_t(ECHO | ISIG)
        withUnsafeMutableBytes(of: &noEcho.c_cc) { $0[Int(VEOL)] = interrupt }
        tcsetattr(STDIN_FILENO, TCSAFLUSH, &noEcho)
        defer {
            tcsetattr(STDIN_FILENO, TCSAFLUSH, &original)
            StandardStream.errors.write("\n".utf8)
        }
        guard let line = readLine(), !line.isEmpty, line.utf8.last != interrupt else {
            throw Failure("no passphrase was given; nothing was done")
        }
        return Array(line.utf8)
    }
}
