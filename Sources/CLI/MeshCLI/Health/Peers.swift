// SPDX-License-Identifier: Apache-2.0

public import ArgumentParser
import MeshClient

struct Peers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peers", abstract: "List all servers and their replication state.",
        discussion: """
            BEHIND counts the records that a server lacks and this one has. UNSENT counts the \
            records of its site that have not reached the centre, with the age of the oldest. \
            ~ marks an estimate, and ? means unknown. A site lists its own servers, the centre, and \
            the servers of other sites with which this one has a link.

            PATH is LAN with the interface, WAN, 'via' the gateway, or 'carried by' another site.

            Lines that start with ! are problems. The exit code is then 2, unless they only say that \
            servers of other sites are unreachable or unknown; 'meshctl sites' covers those.

            The table has the main columns, and -o wide the rest.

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
            peers.sort { ($1.behind ?? 0, $0.site, $0.node) < ($0.behind ?? 0, $1.site, $1.node) }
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

    /// Whether it has a link with the queried server, but reports its health only elsewhere.
    var isOnlyLinked: Bool { lastRound != nil && health?.issues.first?.code == "not_observed" }

    fileprivate var hasTrouble: Bool {
        !isOnlyLinked && (health?.state ?? .ok) != .ok
    }
}

extension PeerState: ExpressibleByArgument {}
