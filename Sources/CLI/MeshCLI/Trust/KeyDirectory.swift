// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshReplication
import MeshSetup
import MeshTrust

/// The operator's key directory, which `meshctl mesh create` sets up.
///
/// It holds the mesh's private keys, the root document that lists their public keys, and a record
/// of what they have signed. Servers do not need it.
struct KeyDirectory {
    let path: String

    init(_ path: String) { self.path = path }

    /// Whether the directory is missing or holds no file.
    var isEmpty: Bool {
        get throws { try FileManager.default.names(in: path).isEmpty }
    }

    func lock() { DirectoryLocks.acquire(path) }

    /// Lets other commands run. Call it after the last signature, before a long wait or upload.
    func unlock() { DirectoryLocks.release(path) }

    func create(mesh name: String, roots: Int, threshold: UInt8) throws -> RootDocument {
        try Sodium.start()
        try FileManager.default.createPrivateDirectory(path)
        lock()
        guard try isEmpty else { throw Failure("another command has just created keys in \(path)") }
        try SecretFile.createFolder(path)
        let keys = try InitialKeys(
            name: name, roots: roots, threshold: threshold,
            created: SigningClock.now)
        for (name, bytes) in keys.secretFiles { try writeSecret(bytes, name) }
        try write(keys.root.encoded, "root")
        return keys.root
    }

    static func randomBytes32() throws -> Bytes32 { try InitialKeys.randomSeed() }

    static func newKey() throws -> SigningKey { SigningKey(seed: try randomBytes32()) }

    func write(_ bytes: [UInt8], _ name: String) throws {
        try DataDirectory.write(bytes, to: "\(path)/\(name)", mode: 0o600)
    }

    func read(_ name: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: "\(path)/\(name)") else {
            throw Failure("\(path)/\(name) is missing or cannot be read")
        }
        return Array(data)
    }

    func hasFile(_ name: String) -> Bool {
        FileManager.default.fileExists(atPath: "\(path)/\(name)")
    }

    /// Reads a list whose file is created with its first entry.
    func readOrEmpty(_ name: String) throws -> [UInt8] { hasFile(name) ? try read(name) : [] }

    /// Parses each line of such a list. `fault` describes a line that `parse` refuses.
    func entries<Entry>(in name: String, fault: String, _ parse: (Substring) -> Entry?) throws
        -> [Entry]
    {
        let text = String(decoding: try readOrEmpty(name), as: UTF8.self)
        return try text.split(separator: "\n").enumerated().map { index, line in
            if let entry = parse(line) { return entry }
            throw Failure("\(path)/\(name):\(index + 1): \(fault)")
        }
    }

    func signPolicy(
        _ namespace: String, _ policy: NamespacePolicy, acknowledged: AckLevel,
        retention: Retention,
        replacing heads: [PolicyDocument]?
    ) throws -> PolicyDocument {
        try Sodium.start()
        let root = try root()
        let key = try enrolKey(of: root)
        return PolicyDocument(
            of: namespace, policy, ackLevel: acknowledged, retention: retention,
            replacing: heads, created: try nextPolicyTime(),
            key: key, mesh: root.meshID)
    }

    /// Allocates a timestamp later than the previous policy's. Otherwise a policy that was signed
    /// while the clock was fast could not be replaced.
    func nextPolicyTime() throws -> UInt64 {
        let (clock, now) = (SigningClock(.policy, in: self), SigningClock.now)
        let time: UInt64 = try clock.last().map { max(now, $0 + 1) } ?? now
        if time > now + 86_400_000 {
            Console.report(
                "the previous policy has a timestamp in the future; this policy gets a later one so that it takes effect"
            )
        }
        try clock.record(time)
        return time
    }

    /// Reads a key or a secret, and obtains the passphrase if the file is encrypted.
    func readSecret(_ name: String) throws -> [UInt8] {
        let file = "\(path)/\(name)"
        return try Passphrase.decrypt(SecretFile(file).read(), file)
    }

    /// Writes a key or a secret, encrypted if a passphrase was chosen or used earlier in this run.
    func writeSecret(_ bytes: [UInt8], _ name: String) throws {
        try write(try Passphrase.encrypt(bytes), name)
    }
}
