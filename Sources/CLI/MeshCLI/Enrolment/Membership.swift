// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshReplication
import MeshSetup
import MeshTrust

/// Making a mesh: done once, on a machine that is kept safe.
struct MeshCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mesh", abstract: "Create the keys of a new mesh.", subcommands: [Create.self])

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create the keys of a new mesh and print its ID.",
            discussion: """
                Move the root keys out of the directory and store them offline, with different \
                people in different places. The enrol key signs tickets and stays with the \
                operator. The revoke key removes servers; give a second person copies of it and of \
                the file root.

                The key files are encrypted with a passphrase, which every command that uses them \
                prompts for. In scripts, set $MESH_PASSPHRASE_FILE to a file whose first line is \
                the passphrase. A lost passphrase cannot be recovered.

                Example:
                  meshctl mesh create acme-keys --name acme
                """)

        @Argument(help: "A new or empty directory for the keys.") var directory: String
        @Option(help: "The name of the mesh.") var name: String
        @Option(help: "The number of root keys.") var roots = 3
        @Option(help: "The number of root keys required to sign.") var threshold = 2
        @Flag(help: "Store the keys unencrypted.") var noPassphrase = false

        func validate() throws {
            guard Name.isValid(name) else {
                throw ValidationError(
                    "invalid mesh name '\(name)': use letters, digits, '.', '_' and '-'")
            }
            guard (1...RootDocument.keysMax).contains(roots), (1...roots).contains(threshold) else {
                throw ValidationError(
                    "--roots must be 1 to \(RootDocument.keysMax), and --threshold must be 1 to --roots"
                )
            }
        }

        func run() throws {
            let folder = KeyFolder(directory)
            guard try folder.isEmpty else {
                throw Failure("\(directory) is not empty; give a new directory for the keys")
            }
            let isSealed = noPassphrase ? false : try Passphrase.choose()
            let root = try folder.create(mesh: name, roots: roots, threshold: UInt8(threshold))
            Console.line("\(root.meshID)")
            Console.complain(
                "wrote the keys to \(directory); move root-*.key offline, because they are not needed to enrol or revoke servers"
            )
            if !isSealed {
                Console.complain(
                    "the keys have no passphrase: anyone who copies \(directory) can enrol and revoke servers"
                )
            }
        }
    }
}

/// Makes a node of this box.
struct Join: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join", abstract: "Enrol this host in a mesh with a ticket (works offline).",
        discussion: """
            Example:
              meshctl join server1.ticket
            """)

    @Argument(help: "The ticket file, which is deleted after use, or - for standard input.")
    var ticket: String
    @Option(help: "The data directory to create. Default: $MESH_DATA or /var/lib/mesh.")
    var data: String?
    @Flag(
        name: [.customLong("encrypted"), .long],
        help: """
            Encrypt records at rest with a key that is not stored on this disk. The site's other \
            servers and the central servers hold the key in escrow, and this server must reach one \
            of them before it first serves. After each start it stays locked until a server on its \
            LAN supplies the key, or an operator runs 'meshctl unlock' on a central server. If the \
            site is offline, that command issues a one-time code to read out by phone.
            """)
    var sealed = false

    func run() throws {
        try Sodium.start()
        let directory = data ?? ProcessInfo.processInfo.environment["MESH_DATA"] ?? "/var/lib/mesh"
        let bytes: [UInt8]
        if ticket == "-" {
            bytes = try SystemFile.standardInput.read()
        } else {
            do { bytes = try DataDirectory.readSecret(ticket, isBrought: true) } catch let error
                as DirectoryError
            {
                throw Failure("\(error)")
            }
        }
        let file: TicketFile
        do { file = try TicketFile(text: String(decoding: bytes, as: UTF8.self)) } catch {
            throw Failure("\(ticket): \(error)")
        }
        let certificate = try useUp {
            let directory = DataDirectory(directory)
            do { return try directory.join(file, isSealed: sealed) } catch let error
                as DirectoryError
            {
                throw Failure("\(error)")
            }
        }
        let isService = try Self.leaveToOwner(directory)
        let start = isService ? "systemctl start holdfast" : "meshd --data \(directory)"
        Console.line(
            "\(certificate.ticket.node) joined '\(file.root.name)' at \(certificate.ticket.site); run: \(start)"
        )
        if !certificate.isApproved {
            Console.line("fingerprint: \(certificate.fingerprint)")
            Console.complain(
                "this server needs approval: give the fingerprint to the operator, who runs 'meshctl approve'"
            )
        }
    }
}

extension Join {
    /// Gives what root has made to the user to whom the directory belongs, who runs the server.
    ///
    /// - Returns: whether that is the package's.
    static func leaveToOwner(_ directory: String) throws -> Bool {
        // By one descriptor, so that nobody puts another folder in its place.
        let folder = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        defer { close(folder) }
        var owner = stat()
        guard geteuid() == 0, fstat(folder, &owner) == 0, owner.st_uid != 0 else { return false }
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
            let given = fchownat(folder, name, owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW)
            guard given == 0 else {
                throw Failure(
                    "cannot change the owner of \(directory)/\(name) to the directory's owner: \(String(cString: strerror(errno)))"
                )
            }
        }
        return directory == "/var/lib/mesh"
            && FileManager.default.fileExists(atPath: "/usr/lib/systemd/system/holdfast.service")
    }

    /// A ticket serves once: one that cannot be destroyed is not used, since whoever found it could
    /// join in the same name.
    private func useUp(_ join: () throws -> Certificate) throws -> Certificate {
        if ticket == "-" { return try join() }
        let aside = ticket + ".used"
        guard rename(ticket, aside) == 0 else {
            throw Failure(
                "cannot delete the ticket \(ticket) (\(String(cString: strerror(errno)))), so someone else could reuse it; move it to a writable directory, or pass it on standard input"
            )
        }
        let certificate: Certificate
        do { certificate = try join() } catch {
            if rename(aside, ticket) != 0 { Console.complain("the ticket was moved to \(aside)") }
            throw error
        }
        guard unlink(aside) == 0 else {
            throw Failure(
                "joined, but cannot delete \(aside); delete it yourself, because it can enrol another server"
            )
        }
        return certificate
    }
}

/// The files of `mesh create`.
struct KeyFolder {
    let path: String

    init(_ path: String) { self.path = path }

    /// Whether the directory is missing or holds no file.
    var isEmpty: Bool {
        get throws { try FileManager.default.names(in: path).isEmpty }
    }

    /// Generates and writes the keys of a new mesh.
    func create(mesh name: String, roots: Int, threshold: UInt8) throws -> RootDocument {
        try Sodium.start()
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        let keys = try InitialKeys(
            name: name, roots: roots, threshold: threshold,
            created: UInt64(max(0, Date().timeIntervalSince1970 * 1000)))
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

    /// Signs a namespace's policy with the enrol key, now.
    func define(
        _ namespace: String, _ policy: NamespacePolicy, acknowledged: AckLevel, retention: Retention
    ) throws -> PolicyDocument {
        try Sodium.start()
        let root = try root()
        let key = try enrolKey(of: root)
        return PolicyDocument(
            of: namespace, policy, acknowledged: acknowledged, retention: retention,
            created: try nextPolicyTime(),
            key: key, mesh: root.meshID)
    }

    /// The time for the next policy, later than that of the last: a clock that was ahead once does
    /// not hold a namespace's policy for ever.
    func nextPolicyTime() throws -> UInt64 {
        let (clock, now) = (SigningClock(.policy, in: self), SigningClock.now)
        let time: UInt64 = try clock.last().map { max(now, $0 + 1) } ?? now
        if time > now + 86_400_000 {
            Console.complain(
                "the previous policy has a timestamp in the future; this policy gets a later one so that it takes effect"
            )
        }
        try clock.record(time)
        return time
    }

    /// Reads a key or a secret; asks for the passphrase where it is sealed.
    func readSecret(_ name: String) throws -> [UInt8] {
        let file = "\(path)/\(name)"
        let bytes: [UInt8]
        do { bytes = try DataDirectory.readSecret(file, isBrought: true) } catch {
            throw Failure("\(error)")
        }
        return try Passphrase.open(bytes, file)
    }

    /// Writes a key or a secret, sealed where the folder's others are.
    func writeSecret(_ bytes: [UInt8], _ name: String) throws {
        try write(try Passphrase.seal(bytes), name)
    }
}
