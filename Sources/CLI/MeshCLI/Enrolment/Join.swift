// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshCrypto
import MeshIdentity
import MeshProcess
import MeshTrust

struct Join: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join", abstract: "Enrol this host in a mesh with a ticket (works offline).",
        discussion: """
            A ticket from 'meshctl fleet apply' also brings settings and a TLS certificate, and \
            starts the service if the package is installed.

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
    @Flag(help: "Install the upgrades that the operator publishes, as root.")
    var upgrades: Bool = false
    @Flag(help: "Do not start the service.") var noStart: Bool = false

    func run() throws {
        try Sodium.start()
        let directory = Target.dataPath(data)
        if upgrades { try InstallerDirectory.requirePackagedHost(data: directory) }
        let bytes: [UInt8] =
            try ticket == "-" ? SystemFile.standardInput.readWhole() : SecretFile(ticket).read()
        let text: String
        do { text = try SecretText(bytes, name: ticket).text.stripped } catch {
            throw Failure("\(error)")
        }
        let file: TicketFile
        do { file = try TicketFile(text: text) } catch {
            throw Failure("\(ticket): \(error)")
        }
        let certificate = try consumeTicket {
            let directory = DataDirectory(directory)
            do { return try directory.join(file, isEncrypted: sealed) } catch let error
                as DirectoryError
            {
                throw Failure("\(error)")
            }
        }
        let isService = try Self.chownToOwner(directory)
        if upgrades { try InstallerDirectory.enable(trusting: file.root) }
        let starts: Bool = isService && file.provisioning != nil && !noStart && Self.hasSystemd
        let start = isService ? "systemctl start holdfast" : "meshd --data \(directory)"
        Console.line(
            "\(certificate.ticket.node) joined '\(file.root.name)' at \(certificate.ticket.site); "
                + (starts ? "starting the service" : "run: \(start)")
        )
        if !certificate.isApproved {
            Console.line("fingerprint: \(certificate.fingerprint)")
            Console.report(
                "this server needs approval: give the fingerprint to the operator, who runs 'meshctl approve'"
            )
        }
        if starts { try Self.startService() }
    }
}

extension Join {
    static var hasSystemd: Bool { FileManager.default.fileExists(atPath: "/run/systemd/system") }

    static func startService() throws {
        let systemctl = try Subprocess(
            "/bin/systemctl", arguments: ["systemctl", "start", "holdfast"])
        guard try systemctl.wait() == 0 else {
            throw Failure(
                "this host has joined, but the service did not start (run: sudo meshd --check)")
        }
    }

    /// When run as root, gives the new files to the directory's owner, who runs the server.
    ///
    /// - Returns: whether it is the data directory of the packaged systemd service.
    static func chownToOwner(_ directory: String) throws -> Bool {
        // Working through one descriptor prevents anybody from swapping the directory meanwhile.
        let folder = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        defer { close(folder) }
        var owner = stat()
        guard geteuid() == 0, fstat(folder, &owner) == 0, owner.st_uid != 0 else { return false }
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
            let status = fchownat(folder, name, owner.st_uid, owner.st_gid, AT_SYMLINK_NOFOLLOW)
            guard status == 0 else {
                throw Failure(
                    "cannot change the owner of \(directory)/\(name) to the directory's owner: \(String(cString: strerror(errno)))"
                )
            }
        }
        return directory == "/var/lib/mesh"
            && FileManager.default.fileExists(atPath: "/usr/lib/systemd/system/holdfast.service")
    }

    /// Runs `join` and deletes the ticket file. A ticket that cannot be deleted is refused, because
    /// whoever found it could join under the same name.
    private func consumeTicket(_ join: () throws -> Certificate) throws -> Certificate {
        if ticket == "-" { return try join() }
        let usedPath = ticket + ".used"
        guard rename(ticket, usedPath) == 0 else {
            throw Failure(
                "cannot delete the ticket \(ticket) (\(String(cString: strerror(errno)))), so someone else could reuse it; move it to a writable directory, or pass it on standard input"
            )
        }
        let certificate: Certificate
        do { certificate = try join() } catch {
            if rename(usedPath, ticket) != 0 {
                Console.report("the ticket was moved to \(usedPath)")
            }
            throw error
        }
        guard unlink(usedPath) == 0 else {
            throw Failure(
                "joined, but cannot delete \(usedPath); delete it yourself, because it can enrol another server"
            )
        }
        return certificate
    }
}
