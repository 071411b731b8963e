// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshCrypto
import MeshTrust

/// The mesh that a fleet file is compared with: its key directory, and its centre if it has one.
final class ManagedMesh {
    /// The kinds of things in a fleet file. Each may depend on those before it.
    private static var sections: [any FleetSection.Type] {
        [
            DeclarationSection.self, SeedSection.self, GroupSection.self, ServerSection.self,
            CertificateSection.self, NamespaceSection.self, IndexSection.self, SchemaSection.self,
            StatementSection.self, ChannelSection.self, TokenSection.self,
        ]
    }

    static var author: String {
        "\(ProcessInfo.processInfo.userName)@\(ProcessInfo.processInfo.hostName)"
    }

    let keys: KeyDirectory
    /// Distinguishes this copy of the key directory from the others.
    let origin: String
    /// A central server; nil before the first one runs.
    let client: NodeClient?
    /// The directory that receives the folders `tickets` and `tokens`.
    let out: String
    /// Whether the removals that need consent will run too.
    let prunes: Bool
    /// Whether the plan also removes what no file has declared.
    var prunesForeign: Bool = false
    /// The revisions before this run.
    private(set) var memory: FleetMemory = FleetMemory()
    /// The servers that have joined.
    private(set) var servers: [FleetOverview.Server] = []
    /// The signed changes, including those of the steps that have run.
    private(set) var state: FleetState = FleetState()
    /// The differences from the file that no step removes, and what could not be compared.
    private(set) var unresolved: [String] = []
    /// The changes in `state` that the centre lacks.
    private var backlog: [FleetChange] = []

    private var unsent: UnsentChanges { UnsentChanges(folder: keys) }

    init(
        _ keys: KeyDirectory, at connection: Connection, for use: KeyUse = .signature(by: .enrol),
        out: String = ".", prunes: Bool = true
    ) async throws {
        try Sodium.start()
        self.keys = keys
        self.out = out
        self.prunes = prunes
        let base: String = keys.path.hasPrefix("/") ? "" : FileManager.default.currentDirectoryPath
        let path: [Substring] = "\(base)/\(keys.path)".split(separator: "/").filter { $0 != "." }
        origin = FleetRevision.hash([ProcessInfo.processInfo.hostName] + path.map(String.init))
        var gaps: [String] = []
        client = try await Self.centre(of: keys, at: connection, gaps: &gaps)
        for gap in gaps { leaveUnresolved(gap) }
        if let client {
            try await KeyCheck(use, of: keys, at: client).run()
            let overview = try await FleetOverview(client, root: try keys.root())
            guard !overview.isPartial else {
                throw Failure(
                    "a shard is unreachable; nothing was done (run: meshctl partition list)")
            }
            servers = overview.servers
            state = overview.state
        }
        for change in try unsent.all() where state.succession(of: change.setting).admits(change) {
            if state.insert(change) { backlog.append(change) }
        }
        memory = FleetMemory(state)
        if memory.unreadableCount > 0 {
            leaveUnresolved("part of the history is unreadable, so a plan may lack removals")
        }
    }

    func leaveUnresolved(_ text: String) {
        Console.notice("warning: \(text)")
        unresolved.append(text)
    }

    /// Returns nil only for a new mesh. For any other, a plan without the centre would be wrong.
    private static func centre(
        of keys: KeyDirectory, at connection: Connection, gaps: inout [String]
    ) async throws -> NodeClient? {
        let root: RootDocument = try keys.root()
        let isNew: Bool = try UnsentChanges(folder: keys).exists || keys.issuedTickets().isEmpty
        let flags: [String?] = [
            connection.url, connection.socket, connection.data, connection.context,
        ]
        let client: NodeClient
        var mismatch: String?
        do {
            client = try connection.client()
            if case .unrelated(let reason) = RootComparison(root, try await client.minimalRoot()) {
                mismatch = reason
                throw Failure("\(reason); nothing was done")
            }
        } catch  where isNew && flags.allSatisfy({ $0 == nil }) {
            if let mismatch { gaps.append("\(mismatch), so this plan is for a new mesh") }
            gaps.append(
                "found no server of '\(root.name)', so this covers only tickets, seeds, groups and settings"
            )
            return nil
        }
        guard try await connection.reachesAdminSocket(client),
            try await client.status().role == "central"
        else {
            throw Failure(
                "this command needs the admin socket of a central server; run it there, or use a context with --ssh"
            )
        }
        return client
    }

    func observe() async throws -> [any FleetSection] {
        var observed: [any FleetSection] = []
        for kind in Self.sections {
            if let section = try await kind.init(observing: self) { observed.append(section) }
        }
        return observed
    }

    /// Shows in a plan what `prepare` sends; nil if the centre has all of that.
    var catchUp: FleetStep? {
        guard client != nil, !backlog.isEmpty else { return nil }
        let subject: String =
            "\(Console.count(backlog.count, "change")) signed before the centre ran"
        return FleetStep(.add, [subject]) {}
    }

    /// Sends the centre what was signed before it ran, or records that the mesh is still new.
    func prepare() async throws {
        guard let client else {
            if !unsent.exists { try unsent.append([]) }
            return
        }
        for change in backlog { _ = try await client.submit(fleetChange: change.encoded) }
        try unsent.remove()
    }

    /// Signs the settings that are not in force. Without a centre, the key directory keeps them.
    func sign(_ settings: [FleetChange.Setting]) async throws {
        let new: [FleetChange.Setting] = settings.filter { !state.isSettled(at: $0) }
        guard !new.isEmpty else { return }
        let changes: [FleetChange] = try FleetSigner(folder: keys).sign(new, after: state).filter {
            client != nil || !$0.isClaim
        }
        if client == nil { try unsent.append(changes) }
        for change in changes {
            _ = try await client?.submit(fleetChange: change.encoded)
            state.insert(change)
        }
    }
}
