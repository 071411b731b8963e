// SPDX-License-Identifier: Apache-2.0

public import ArgumentParser
import MeshClient

struct Peers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peers", abstract: "List all servers and their replication state.",
        discussion: """
            BEHIND counts the records that a server lacks and this one has. UNSENT counts the \
            records of its site that have not reached the centre, with the age of the oldest. \
            ~ marks an estimate, and ? means unknown. A site lists only its own servers and the centre.

            Lines that start with ! are problems. The exit code is then 2, unless they only say that \
            servers of other sites are unreachable or unknown; 'meshctl sites' covers those.

            A terminal shows the main columns, and -o wide the rest. A pipe gets fixed columns, in \
            which HEALTH is ok, unknown, or the checks that fail.

            Examples:
              meshctl peers
              meshctl peers --trouble --sort behind
            """)

    enum Order: String, ExpressibleByArgument, CaseIterable {
        case site, node, state, behind
    }

    @OptionGroup var output: Output
    @Option(sitesOr: "all") var site: SiteSelection
    @Option(help: "Show only servers in this state.")
    var state: PeerState?
    @Flag(help: "Show only servers whose health is not ok.")
    var trouble = false
    @Flag(help: "Show only servers that are away (unreachable), have left or are revoked.")
    var gone = false
    @Option(help: "The sort order; 'behind' puts the largest lag first.") var sort = Order.site
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            var view = try await client.peers(site: site.name)
            view.peers = view.peers.filter { peer in
                (state ?? peer.state) == peer.state && (!trouble || peer.hasTrouble)
                    && (!gone || peer.isGone)
            }
            arrange(&view.peers)
            try show(view)
            if view.peers.isEmpty, !trouble { return ExitCode(4) }
            return view.trouble.isEmpty ? .success : ExitCode(2)
        }
    }

    private func arrange(_ peers: inout [PeerView]) {
        switch sort {
        case .site: break
        case .node: peers.sort { ($0.node, $0.site) < ($1.node, $1.site) }
        case .state:
            peers.sort {
                ($0.state.rawValue, $0.site, $0.node) < ($1.state.rawValue, $1.site, $1.node)
            }
        case .behind:
            peers.sort { lhs, rhs in
                let lags = (lhs.behind ?? 0, rhs.behind ?? 0)
                return lags.0 != lags.1
                    ? lags.0 > lags.1 : (lhs.site, lhs.node) < (rhs.site, rhs.node)
            }
        }
    }

    private func show(_ view: PeersView) throws {
        try output.list(view.peers, json: view, name: \.node) {
            PeerTable(peers: view.peers, output: output)
                .show(problems: view.trouble, issues: view.issues ?? [])
        }
    }
}

extension PeerView {
    fileprivate var isGone: Bool { state == .away || !state.isMember }

    fileprivate var hasTrouble: Bool {
        if let health { return health.state != .ok }
        // Servers up to version 0.2.0 omit `health`.
        return state == .away || state == .suspect || (trouble ?? []).isEmpty == false
            || (state == .alive && behind != 0)
    }
}

extension HealthView {
    /// `ok`, `unknown`, or the checks that have issues.
    var summary: String {
        let failing = checks.filter { $0.value == .issues }.keys.sorted()
        return failing.isEmpty ? state.rawValue : failing.joined(separator: ",")
    }
}

struct Status: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the state and health of this server.",
        discussion: """
            'unsent' counts the records written at this site that have not reached the centre. Lines \
            that start with ! are problems; the exit code is then 2. A locked server shows its \
            challenge for 'meshctl unlock' instead, and the exit code is 69.

            Example:
              meshctl status
            """)

    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            do {
                return try Self.show(try await client.status(), output)
            } catch let problem as Problem where problem.code == ErrorCode.locked.rawValue {
                // The route vanishes if the server gets its key between the two requests.
                guard let lock = try? await LockClient(client).status() else { throw problem }
                try show(lock)
                return ExitCode(69)
            }
        }
    }

    private func show(_ lock: LockView) throws {
        try output.document(lock, names: [lock.node]) {
            let name: String = "\(lock.site)/\(lock.node)"
            guard lock.locked else { return Console.line("\(name) is unlocked and is starting") }
            Console.line("! \(name) is locked and waits for its encryption key")
            if let reason = lock.reason { Console.line("! no code can unlock it: \(reason)") }
            guard let challenge = lock.challenge else { return }
            Console.line("at the centre, run: meshctl unlock \(name) --challenge \(challenge)")
            Console.line("then, here:         meshctl unlock --code CODE")
        }
    }

    static func show(_ view: StatusView, _ output: Output) throws -> ExitCode {
        try output.document(view, names: [view.node]) {
            table(view, isWide: output.output == .wide)
        }
        return view.trouble.isEmpty ? .success : ExitCode(2)
    }

    private static func table(_ view: StatusView, isWide: Bool) {
        let health: String? =
            Console.isTerminal ? HealthLabel.of(view.health).text : view.health?.summary
        let rows = [
            ["mesh", "\(view.mesh) \(view.meshId.prefix(16))"],
            ["node", "\(view.node) (\(view.role)) at \(view.site), \(view.id.prefix(16))"],
            ["version", "\(view.version), incarnation \(view.incarnation)"],
            ["up", Console.age(view.uptimeSeconds)],
            ["health", health ?? "-"],
            ["links", "\(view.linked)"],
            ["gateway", view.gateway ?? "-"],
            ["centre", view.centreReachable.map { $0 ? "reachable" : "unreachable" } ?? "-"],
            ["unsent", Console.unsent(view.unsent, view.unsentSeconds)],
            ["clock", "\(Console.offset(view.clockOffsetSeconds)) (median offset of the peers)"],
            [
                "disk",
                "\(Console.size(view.diskBytes)) used, \(Console.size(view.diskFreeBytes)) free",
            ],
            [
                "beacons",
                view.interfaces.isEmpty ? "none" : view.interfaces.joined(separator: ", "),
            ],
        ]
        let scopes: [[String]] = view.scopes.map {
            ["scope", "\($0.scope)  \(Console.count($0.records, "record"))"]
        }
        let addresses: [[String]] = view.addresses.map { address in
            let state = address.error.map { "failed \(address.failures) times: \($0)" } ?? "ok"
            return [address.rung.rawValue, "\(address.address)  \(state)"]
        }
        Console.table(
            ["", ""], rows + scopes + (Console.isTerminal ? addresses : []), noHeaders: true)
        for row in addresses where !Console.isTerminal {
            Console.line(row.joined(separator: "     "))
        }
        // A pipe keeps the released lines.
        if let exit = view.lastExit, Console.isTerminal || isWide {
            Console.paragraph("last exit, \(Console.date(exit.timeMs)): \(exit.detail)")
        }
        Console.problems(view.trouble, issues: view.issues)
    }
}

struct DigestCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "digest", abstract: "Show the Merkle root of each scope.",
        discussion: """
            Two servers hold the same records of a scope exactly when their roots are equal.

            Example:
              meshctl digest orders@site/shop1
            """)

    @OptionGroup var output: Output
    @OptionGroup var part: PartitionOption
    @Argument(help: "Show only this scope, such as orders@site/s12.") var scope: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try part.client(connection)
        try await output.show {
            let view = try await client.digest(scope)
            try output.list(view.digests, json: view, name: { "\($0.scope) \($0.root)" }) {
                let rows = view.digests.map { digest in
                    [
                        digest.scope,
                        output.output == .wide ? digest.root : String(digest.root.prefix(16)),
                        "\(digest.records)", "\(digest.logs.count)",
                        "\(Console.saturatingSum(digest.logs.map(\.frontier)))",
                    ]
                }
                output.table(["SCOPE", "ROOT", "RECORDS", "AUTHORS", "FRONTIER"], rows)
            }
            return .success
        }
    }
}

struct Sync: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync", abstract: "Start anti-entropy with all linked peers now.",
        discussion: """
            Returns at once. Servers also do this by themselves, about every 15 s.

            Example:
              meshctl sync
            """)

    @OptionGroup var connection: Connection

    func run() async throws { try await connection.client().syncNow() }
}

extension PeerState: ExpressibleByArgument {}
