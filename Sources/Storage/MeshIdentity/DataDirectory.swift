// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshBasics
internal import MeshCore
package import MeshCrypto
package import MeshTrust

/// The files of one node: its keys, trust documents, database and lock.
///
/// Identity files are replaced atomically. A join writes the certificate last, so a directory with
/// a certificate is complete. Secrets are refused if other users can read them.
package struct DataDirectory: Sendable {
    package let path: String

    /// The directory in which a service manager provides secrets, if any. They then need not be
    /// stored on disk unencrypted.
    private let credentials: String?

    package init(_ path: String, credentials: String? = nil) {
        self.path = path
        self.credentials = credentials
    }

    private func file(_ name: String) -> String { path + "/" + name }

    private func hasFile(_ name: String) -> Bool {
        FileManager.default.fileExists(atPath: file(name))
    }

    private func save(_ bytes: [UInt8], as name: String) throws {
        try Self.write(bytes, to: file(name), mode: 0o600)
    }

    package var database: String { file("mesh.sqlite") }
    /// The old database that `meshctl migrate` keeps until the operator removes it.
    package var migrationBackup: String { file("mesh-schema4.sqlite") }
    /// The private key and the TLS certificate from the ticket, if it had them.
    package var ticketTLS: String { ProvisioningFiles(folder: path).tls }
    var lockFile: String { file("lock") }

    package struct Identity: Sendable {
        package let root: RootDocument
        package let certificate: Certificate
        package let nodeKey: SigningKey
        package let linkKey: AgreementKey
        package let secrets: MeshSecrets
        package let seeds: [String]

        /// The caller has checked that the parts belong together.
        package init(
            root: RootDocument, certificate: Certificate, nodeKey: SigningKey,
            linkKey: AgreementKey, secrets: MeshSecrets, seeds: [String]
        ) {
            self.root = root
            self.certificate = certificate
            self.nodeKey = nodeKey
            self.linkKey = linkKey
            self.secrets = secrets
            self.seeds = seeds
        }
    }

    package var isJoined: Bool { hasFile("certificate") }

    /// Whether the node has permanently left its mesh.
    package var hasLeft: Bool { hasFile("left") }

    /// A value that survives a reboot but changes when the directory is copied. It has the
    /// database's inode and, because inodes are reused, the certificate file's change time. That
    /// file is rewritten only when an operator approves the node. Key files would not do, since a
    /// service manager may hold them outside the directory.
    package func copyFingerprint() throws -> String {
        var (records, certificate) = (stat(), stat())
        guard stat(database, &records) == 0, stat(file("certificate"), &certificate) == 0 else {
            throw DirectoryError.system("cannot examine \(path)")
        }
        return "\(records.st_ino) \(certificate.st_ctim.tv_sec) \(certificate.st_ctim.tv_nsec)"
    }

    /// Records that the node has left, so that no server starts from this directory again.
    package func markLeft() throws {
        try save(Array("left\n".utf8), as: "left")
    }

    /// Whether this central server has known another server. Unlike the peers' certificates and
    /// addresses, this outlasts the database.
    package var hasHadPeers: Bool { hasFile("has-peers") }

    package func markHasPeers() throws { try save([], as: "has-peers") }

    /// Creates a node's keys and certificate from an enrolment ticket, without using the network.
    ///
    /// - Throws: `DirectoryError.unusable` if the directory already has a certificate or database.
    package func join(_ ticket: TicketFile, isEncrypted: Bool = false) throws -> Certificate {
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        for name in ["certificate", "mesh.sqlite"] where hasFile(name) {
            throw DirectoryError.unusable(
                "a server has already joined in \(path) (\(file(name)) exists); use another data directory"
            )
        }
        // An earlier server may have left this, and the new one may be the first of its mesh.
        if hasHadPeers { try FileManager.default.removeItem(atPath: file("has-peers")) }
        // Keys without a certificate remain from an interrupted join, and are reused.
        let nodeSeed = try secretOrNew("node.key")
        let linkSeed = try secretOrNew("link.key")
        let nodeKey = SigningKey(seed: nodeSeed)
        let linkKey = AgreementKey(secret: linkSeed)
        let certificate = ticket.certificate(node: nodeKey, linkKey: linkKey.publicKey)
        try save(nodeSeed.array, as: "node.key")
        try save(linkSeed.array, as: "link.key")
        var secret = WireWriter()
        secret.u32(ticket.secrets.first.epoch)
        secret.append(ticket.secrets.first.value)
        try save(secret.bytes, as: "mesh.secret")
        try write(changes: ticket.secrets.changes.map(\.encoded))
        try save(ticket.root.encoded, as: "root")
        let seeds = ticket.seeds.joined(separator: "\n")
        try save(Array(seeds.utf8), as: "seeds")
        try ProvisioningFiles(folder: path).write(ticket.provisioning)
        if isEncrypted { try write(encryption: .pending) }
        try save(certificate.encoded, as: "certificate")
        return certificate
    }

    /// The signed changes that came with the ticket, and are still valid.
    package func provisionedChanges() throws -> [FleetChange] {
        try ProvisioningFiles(folder: path).changes(under: root)
    }

    package func identity() throws -> Identity {
        guard isJoined else {
            throw DirectoryError.unusable(
                "no server has joined in \(path) (run: meshctl join TICKET --data \(path))")
        }
        let root = try decoding("root") { try self.root() }
        let certificate = try decoding("certificate") {
            try Certificate(
                decoding: Self.read(file("certificate")), root: root,
                waiving: [.trustedKey, .approval])
        }
        let nodeKey = SigningKey(seed: try secret("node.key"), isGuarded: true)
        let linkKey = AgreementKey(secret: try secret("link.key"), isGuarded: true)
        guard nodeKey.publicKey.node == certificate.node, linkKey.publicKey == certificate.linkKey
        else { throw identityError("the keys in \(path) do not match its certificate") }
        let list: [UInt8] = try decoding("seeds") { try Self.read(file("seeds")) }
        let seeds = String(decoding: list, as: UTF8.self).split(separator: "\n").map(String.init)
        return Identity(
            root: root, certificate: certificate, nodeKey: nodeKey, linkKey: linkKey,
            secrets: try decoding("mesh.secret") { try secrets(root) }, seeds: seeds)
    }

    /// Reads the root document, with its allowlist if that has been received.
    package func root() throws -> RootDocument {
        let root = try RootDocument(decoding: try Self.read(file("root")))
        guard let name = root.allowlistFile, hasFile(name),
            let allowlist = try? Allowlist(decoding: try Self.read(file(name)))
        else { return root }
        return try root.with(allowlist)
    }

    /// Stores a successor of the current root document.
    ///
    /// - Returns: false, without changing anything, if it is not a successor.
    package func adopt(_ root: RootDocument) throws -> Bool {
        let old = try self.root()
        guard old.isSucceeded(by: root) else { return false }
        if let name = root.allowlistFile {
            try save(root.allowlist.encoded, as: name)
        }
        try save(root.encoded, as: "root")
        if let name = old.allowlistFile, name != root.allowlistFile { unlink(file(name)) }
        return true
    }

    /// Reads the initial mesh secret and its rotations.
    private func secrets(_ root: RootDocument) throws -> MeshSecrets {
        var reader = WireReader(try readSecret("mesh.secret"))
        let first = MeshSecret(epoch: try reader.u32(), value: try reader.bytes32())
        try reader.finish()
        return MeshSecrets(
            first,
            changes: try changes().compactMap { try? SecretDocument(decoding: $0, root: root) })
    }

    private func changes() throws -> [[UInt8]] {
        guard hasFile("secrets") else { return [] }
        var reader = WireReader(try Self.readSecret(file("secrets")))
        var list: [[UInt8]] = []
        while reader.left > 0 {
            list.append(try reader.medium("mesh secret", limit: SecretDocument.byteCount))
        }
        return list
    }

    private func write(changes: [[UInt8]]) throws {
        if changes.isEmpty { return }
        var writer = WireWriter()
        for change in changes { writer.medium(change) }
        try save(writer.bytes, as: "secrets")
    }

    /// Stores a rotation of the mesh secret.
    ///
    /// - Returns: false, without changing anything, if it is known, too old or not allowed.
    package func adopt(_ change: SecretDocument, root: RootDocument) throws -> Bool {
        guard let next = try secrets(root).applying(change, root: root) else { return false }
        try write(changes: next.changes.map(\.encoded))
        return true
    }

    /// Replaces this node's certificate with its approved form.
    ///
    /// - Returns: false, without changing anything, unless `approved` is `own` plus an approval.
    package func adopt(_ approved: Certificate, replacing own: Certificate) throws -> Bool {
        guard approved.completes(own) else { return false }
        try save(approved.encoded, as: "certificate")
        return true
    }

    private func secretOrNew(_ name: String) throws -> Bytes32 {
        if hasFile(name) { return try secret(name) }
        guard let value = Bytes32(Sodium.random(32)) else {
            throw DirectoryError.unusable("the random number generator failed")
        }
        return value
    }

    private func secret(_ name: String) throws -> Bytes32 {
        var bytes = try decoding(name) { try readSecret(name) }
        defer { Sodium.wipe(&bytes) }
        guard let value = Bytes32(bytes) else {
            throw identityError("\(name) in \(path) is not a valid key")
        }
        return value
    }

    /// Reads a secret from where the service manager keeps it, or else from the directory.
    private func readSecret(_ name: String) throws -> [UInt8] {
        if let credential = credentials.map({ "\($0)/\(name)" }),
            FileManager.default.fileExists(atPath: credential)
        {
            // Root owns the file, and the ACL entry for this user shows in the group bits.
            return try Self.readSecret(credential, forbidden: 0o007)
        }
        return try Self.readSecret(file(name))
    }

    /// Reads a secret file, and refuses it if anyone but its owner has access.
    ///
    /// - Parameter isUserSupplied: lets root read another user's file, which an operator has named.
    package static func readSecret(_ path: String, isUserSupplied: Bool = false) throws -> [UInt8] {
        try readSecret(path, forbidden: 0o077, isUserSupplied: isUserSupplied)
    }

    private static func readSecret(
        _ path: String, forbidden: mode_t, isUserSupplied: Bool = false
    ) throws -> [UInt8] {
        // Checking and reading through one descriptor prevents the file from being swapped.
        let descriptor = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw DirectoryError.unusable("\(path) is missing or cannot be read")
        }
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            throw DirectoryError.unusable("\(path) is not a file")
        }
        let hasOtherOwner = status.st_uid != geteuid() && status.st_uid != 0
        guard !hasOtherOwner || (isUserSupplied && geteuid() == 0) else {
            throw DirectoryError.unusable(
                "\(path) is owned by another user (uid \(status.st_uid)); run as that user, or change the owner"
            )
        }
        let mode = status.st_mode & 0o777
        guard mode & forbidden == 0 else {
            throw DirectoryError.unusable(
                "\(path) has mode \(String(mode, radix: 8)): others may read the key (run: chmod 600 \(path))"
            )
        }
        guard status.st_size <= secretBytesMax else {
            throw DirectoryError.unusable(
                "\(path) is too large to be a key file (\(status.st_size) bytes)")
        }
        let size = Int(status.st_size)
        let bytes = [UInt8](unsafeUninitializedCapacity: size) { space, count in
            count = max(0, Glibc.read(descriptor, space.baseAddress, size))
        }
        guard bytes.count == size else { throw DirectoryError.unusable("\(path) cannot be read") }
        return bytes
    }

    /// The maximum size of a key file or a ticket.
    private static let secretBytesMax = 131_072

    static func read(_ path: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw DirectoryError.unusable("\(path) is missing or cannot be read")
        }
        return Array(data)
    }

    /// The parent directory, or "." for a bare name. Foundation's method traps on one-letter names.
    package static func folder(of path: String) -> String { DiskSync.parent(of: path) }

    /// Writes a file atomically and durably, by syncing a temporary file and renaming it.
    package static func write(_ bytes: [UInt8], to path: String, mode: UInt32) throws {
        try write(bytes, to: path, mode: mode, syncingFolderWith: nil)
    }

    /// - Parameter sync: replaces `fsync`, so that a test can make it fail.
    static func write(
        _ bytes: [UInt8], to path: String, mode: UInt32, syncingFolderWith sync: ((CInt) -> CInt)?
    ) throws {
        let temporary = path + ".new"
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, mode)
        guard descriptor >= 0 else {
            throw DirectoryError.system("\(path) cannot be written")
        }
        let file = SystemFile(owning: descriptor, name: path)
        fchmod(descriptor, mode)
        try file.write(bytes)
        try file.synchronize()
        guard rename(temporary, path) == 0 else {
            throw DirectoryError.system("\(path) cannot be renamed")
        }
        // The rename is durable only once the parent directory is synced.
        do throws(SystemError) { try DiskSync.folder(of: path, using: sync) } catch {
            // The file has been replaced, so this must not pass for a full disk's refusal.
            throw DirectoryError.unusable("\(error.subject) cannot be synced: \(error.cause)")
        }
    }

    /// Throws if other users can read or write the directory, and removes their access to its
    /// files. They may still traverse it, which a web server needs to reach published content.
    package func restrictToOwner() throws {
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw DirectoryError.system(path)
        }
        guard status.st_uid == geteuid() || status.st_uid == 0 else {
            throw DirectoryError.unusable(
                "\(path) is owned by another user (uid \(status.st_uid)); run as that user, or change the owner"
            )
        }
        guard status.st_mode & 0o066 == 0 else {
            let mode = String(status.st_mode & 0o777, radix: 8)
            throw DirectoryError.unusable(
                "\(path) has mode \(mode): others may read or change it (run: chmod go-rw \(path))")
        }
        let files: [String]
        do { files = try FileManager.default.contentsOfDirectory(atPath: path) } catch {
            throw DirectoryError.unusable("\(path) cannot be listed: \(causeOfFileError(error))")
        }
        for name in files {
            let descriptor = open(file(name), O_RDONLY | O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK)
            guard descriptor >= 0 else { continue }
            defer { close(descriptor) }
            guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
                continue
            }
            guard status.st_mode & 0o077 != 0 else { continue }
            fchmod(descriptor, status.st_mode & 0o700)
        }
    }

    /// Refuses file systems on which an acknowledged write may vanish or locks are unreliable.
    package func checkFileSystem() throws {
        let kind = Self.fileSystem(of: path)
        if ["tmpfs", "ramfs", "nfs", "nfs4", "cifs"].contains(kind) {
            throw DirectoryError.unusable(
                """
                \(path) is on \(kind), where acknowledged writes can be lost \
                (force with --store-volatile)
                """)
        }
    }

    /// The kind of the file system that a path is on, as the kernel names it.
    package static func fileSystem(of path: String) -> String {
        let mounts = FileManager.default.contents(atPath: "/proc/self/mounts") ?? Data()
        let resolved = URL(fileURLWithPath: path).resolvingSymlinksInPath().path + "/"
        var best: (point: String, kind: String) = ("", "")
        for line in String(decoding: mounts, as: UTF8.self).split(separator: "\n") {
            let fields = line.split(separator: " ").map(String.init)
            guard fields.count > 2 else { continue }
            let point = fields[1].hasSuffix("/") ? fields[1] : fields[1] + "/"
            if resolved.hasPrefix(point), point.count >= best.point.count {
                best = (point, fields[2])
            }
        }
        return best.kind
    }
}
