// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshCore
import MeshIdentity
import MeshProcess
import MeshSetup
import MeshTrust

struct Init: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Make this host the first central server of a new mesh.",
        discussion: """
            Creates the mesh's keys, enrols this host and starts the service if the package is \
            installed. The passphrase for the keys is read from $MESH_PASSPHRASE_FILE, or prompted \
            for on a terminal. Run it as root to use the default data directory.

            Example:
              meshctl init --name acme
            """)

    @Option(help: "The name of the mesh.") var name: String = "holdfast"
    @Option(help: "The name of the central site.") var site: String = "hq"
    @Option(help: "The name of this server.") var node: String = "centre"
    @Option(help: "A new directory for the keys. Default: $MESH_KEYS or ./keys.") var keys: String?
    @Option(help: "The data directory. Default: $MESH_DATA or /var/lib/mesh.") var data: String?
    @Flag(help: "Store the keys unencrypted.") var noPassphrase: Bool = false
    @Flag(help: "Do not start the service.") var noStart: Bool = false

    private var order: TicketOrder { TicketOrder(site: site, node: node, isCentral: true) }

    func validate() throws {
        guard Name.isValid(name) else {
            throw ValidationError(
                "invalid mesh name '\(name)': use letters, digits, '.', '_' and '-'")
        }
        if let fault = order.problem { throw ValidationError(fault) }
    }

    func run() throws {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        let folder = KeyDirectory(keys ?? environment["MESH_KEYS"] ?? "keys")
        let directory = DataDirectory(Target.dataPath(data))
        try prepare(directory, keys: folder)
        let isEncrypted: Bool = noPassphrase ? false : try Passphrase.choose()
        let root: RootDocument = try folder.create(mesh: name, roots: 3, threshold: 2)
        _ = try directory.join(try folder.makeTickets([order])[0])
        let isService: Bool = try Join.chownToOwner(directory.path)
        Console.line("Created the mesh '\(name)' (\(root.meshID)) and its server \(site)/\(node).")
        advise(keys: folder.path, isEncrypted: isEncrypted)
        guard isService, !noStart, Join.hasSystemd
        else {
            let command: String =
                isService ? "systemctl start holdfast" : "meshd --data \(directory.path)"
            return Console.line("Start the server with: \(command)")
        }
        try Join.startService()
        Console.line("The server is running. Check it with: sudo meshctl check")
    }

    /// Checks both directories before any key is created, so that a failed run can be repeated.
    private func prepare(_ directory: DataDirectory, keys: KeyDirectory) throws {
        guard !directory.isJoined, !FileManager.default.fileExists(atPath: directory.database)
        else {
            throw Failure("\(directory.path) already belongs to a server; nothing was changed")
        }
        guard try keys.isEmpty else {
            throw Failure(
                "\(keys.path) is not empty: give --keys a new directory, or add this host to that mesh with 'meshctl ticket create' and 'meshctl join'"
            )
        }
        do { try makePrivate(directory.path) } catch {
            throw Failure("\(error) (run this with sudo, or give --data DIR)")
        }
    }

    private func advise(keys: String, isEncrypted: Bool) {
        let protection: String =
            isEncrypted ? "encrypted under your passphrase" : "NOT encrypted: any copy can be used"
        let text: String = """

            The keys are in \(keys), \(protection). The server does not need them.
              1. Move the root keys (root-1.key, root-2.key, root-3.key) offline, to three separate places.
                 You need two of them to replace a lost key or to create a content channel.
              2. Back up the rest and keep it on your own computer. It enrols and revokes servers.

            Next steps:
              meshctl namespace create menu --keys \(keys) --audience all --writers central --merge register
              meshctl ticket create --keys \(keys) --site shop1 --node server1 --seed THIS-HOST:7374 --out server1.ticket

            """
        for line in text.components(separatedBy: "\n") { Console.line(line) }
    }
}
