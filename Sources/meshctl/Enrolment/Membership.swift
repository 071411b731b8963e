// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Glibc
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshReplication
import MeshSetup
import MeshTrust

/// Making a mesh: done once, on a machine that is kept safe.
struct MeshCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mesh", abstract: "Makes a mesh.", subcommands: [Create.self])

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Makes the keys of a mesh, and prints its identity.",
            discussion: """
                The root keys belong to different people and places, offline; take them away from DIR.
                The enrol key makes tickets and stays with the operator; the revoke key takes servers out of
                the mesh, and lies best with somebody else too.
                The files are sealed under a passphrase, which is asked for at a terminal, here and by every command
                that takes --keys; for scripts $MESH_PASSPHRASE_FILE names a file whose first line it is. Nobody can
                bring back one that is forgotten.
                """)

        @Argument(help: "A directory for the keys, made for them.") var directory: String
        @Option(help: "What people will call the mesh.") var name: String
        @Option(help: "How many root keys.") var roots = 3
        @Option(help: "How many of them must sign.") var threshold = 2
        @Flag(help: "Leave the keys readable to whoever copies DIR.") var noPassphrase = false

        func validate() throws {
            guard Name.isValid(name) else {
                throw ValidationError("'\(name)' is not a name: letters, digits, '.', '_', '-'")
            }
            guard (1...RootDocument.keysMax).contains(roots), (1...roots).contains(threshold) else {
                throw ValidationError(
                    "--roots is 1 to \(RootDocument.keysMax), --threshold 1 to --roots")
            }
        }

        func run() throws {
            let folder = KeyFolder(directory)
            guard folder.isEmpty else { throw Failure("\(directory) is not empty") }
            let isSealed = noPassphrase ? false : try Passphrase.choose()
            let root = try folder.create(mesh: name, roots: roots, threshold: UInt8(threshold))
            Console.line("\(root.meshID)")
            Console.complain(
                "keys are in \(directory); take root-*.key away, they are not needed to enrol or revoke servers"
            )
            if !isSealed {
                Console.complain(
                    "the keys are under no passphrase: whoever copies \(directory) can enrol and revoke servers"
                )
            }
        }
    }
}

/// Makes a node of this box.
struct Join: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Makes a server of this box with a ticket; needs no network now.")

    @Argument(help: "The ticket, or - for standard input.") var ticket: String
    @Option(help: "The data directory to make.") var data: String?
    @Flag(
        help: """
            Seal the bytes of records under a key that does not lie on the disk. The site's other servers and those of \
            the centre keep it: one of them has to be met before this server serves. After each start it waits until a \
            neighbour gives the key, or until an operator allows that the centre does (meshctl unlock).
            """)
    var sealed = false

    func run() throws {
        try Sodium.start()
        let directory = data ?? ProcessInfo.processInfo.environment["MESH_DATA"] ?? "/var/lib/mesh"
        let bytes: [UInt8]
        if ticket == "-" {
            bytes = Array(FileHandle.standardInput.readDataToEndOfFile())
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
                "the operator has to approve this server: read the fingerprint to him (there: meshctl approve)"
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
                    "\(directory)/\(name) cannot be given to the directory's owner: \(String(cString: strerror(errno)))"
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
                "\(ticket) cannot be removed (\(String(cString: strerror(errno)))), and whoever finds it could join with it; put it where it can be, or give it on standard input"
            )
        }
        let certificate: Certificate
        do { certificate = try join() } catch {
            if rename(aside, ticket) != 0 { Console.complain("the ticket is in \(aside) now") }
            throw error
        }
        guard unlink(aside) == 0 else {
            throw Failure(
                "joined, but \(aside) cannot be removed: destroy it, it can enrol another")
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
        (try? FileManager.default.contentsOfDirectory(atPath: path))?.isEmpty ?? true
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
        _ namespace: String, _ policy: NamespacePolicy, acknowledged: AckLevel
    ) throws -> PolicyDocument {
        try Sodium.start()
        let root = try root()
        let key = try enrolKey(of: root)
        return PolicyDocument(
            of: namespace, policy, acknowledged: acknowledged, created: try nextPolicyTime(),
            key: key, mesh: root.meshID)
    }

    /// The time for the next policy, later than that of the last: a clock that was ahead once does
    /// not hold a namespace's policy for ever.
    private func nextPolicyTime() throws -> UInt64 {
        let name = "last-policy"
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        var time = now
        if FileManager.default.fileExists(atPath: "\(path)/\(name)") {
            let text = String(decoding: try read(name), as: UTF8.self)
            guard let last = UInt64(text.trimmingCharacters(in: .whitespacesAndNewlines)),
                last < .max
            else { throw Failure("\(path)/\(name) is not a number of milliseconds") }
            time = max(now, last + 1)
        }
        if time > now + 86_400_000 {
            Console.complain(
                "the last policy was signed by a clock that was ahead of this one; this one is newer all the same"
            )
        }
        try write(Array("\(time)\n".utf8), name)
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
