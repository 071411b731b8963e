// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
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

    /// Whether there is a passphrase file or a terminal.
    static var isObtainable: Bool { file != nil || Console.isInteractive }

    /// Obtains the passphrase for a new key directory.
    ///
    /// - Returns: false if there is neither a passphrase file nor a terminal.
    static func choose() throws -> Bool {
        guard isObtainable else { return false }
        let passphrase: [UInt8] = try file.map(read) ?? promptTwice(for: "the keys")
        cached.withLock { $0 = passphrase }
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
        guard let passphrases = try candidates(in: file, toOpen: path) else {
            throw Failure(
                "\(path) is encrypted: run this on a terminal, or set $\(variable) to a file that contains the passphrase"
            )
        }
        do {
            let (secret, passphrase) = try PassphraseBox.decrypt(bytes, withOneOf: passphrases)
            cached.withLock { $0 = passphrase }
            return secret
        } catch {
            throw Failure("\(path): \(error)")
        }
    }

    private static var file: String? { ProcessInfo.processInfo.environment[variable] }

    /// Reads the passphrase to encrypt with: the first line of a file that only its owner may read.
    static func read(from path: String) throws -> [UInt8] {
        let line: [UInt8] = try firstLine(of: path).decoded
        guard line.count >= PassphraseBox.passphraseBytesMin else { throw tooShort(path) }
        return line
    }

    /// The passphrases to try on `subject`; nil if there is neither a file nor a terminal.
    ///
    /// Data from 0.5.0 or earlier is encrypted under the line's bytes, with any byte-order mark.
    static func candidates(in file: String?, toOpen subject: String) throws -> [[UInt8]]? {
        guard let file else {
            return Console.isInteractive ? [try readHidden("passphrase for \(subject): ")] : nil
        }
        let (decoded, raw) = try firstLine(of: file)
        let all: [[UInt8]] = decoded == raw ? [raw] : [decoded, raw]
        guard all.contains(where: { $0.count >= PassphraseBox.passphraseBytesMin }) else {
            throw tooShort(file)
        }
        return all
    }

    private static func firstLine(of path: String) throws -> (decoded: [UInt8], raw: [UInt8]) {
        let raw: [UInt8] = try SecretFile(path).read()
        var decoded: [UInt8] = raw
        do { decoded = Array(try SecretText(raw, name: path).text.utf8) } catch {
            Console.warn("\(error), so the bytes of its first line are the passphrase")
        }
        let isInLine: (UInt8) -> Bool = { $0 != 10 && $0 != 13 }
        return (Array(decoded.prefix(while: isInLine)), Array(raw.prefix(while: isInLine)))
    }

    private static func tooShort(_ path: String) -> Failure {
        Failure(
            "\(path): the passphrase on the first line must have at least \(PassphraseBox.passphraseBytesMin) bytes"
        )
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
