// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshTrust

extension FleetReview {
    /// Reads what the names of a file can refer to. A new mesh has no client.
    init(of file: FleetFile, at client: NodeClient?) async throws {
        self.init(file: file)
        guard let client else { return }
        namespaces = try await client.namespaces().namespaces
        indexes = try await client.indexDefinitions()
        for view in try await client.statements().statements { statements[view.name] = view.sql }
    }

    /// Reviews the declaration of a single command, and prints its warnings.
    ///
    /// - Parameter readsGroups: whether the check needs the sites and their groups.
    static func report(
        at client: NodeClient, readsGroups: Bool = false, _ check: (FleetReview) throws -> [String]
    ) async throws {
        var review: FleetReview
        do {
            review = try await FleetReview(of: FleetFile(), at: client.quiet)
            if readsGroups { try await review.readSites(at: client.quiet) }
        } catch let error as Problem {
            // A caller may have the right to declare, and none to list.
            return Console.warn("the declaration was not checked: \(Failure.message(of: error))")
        }
        try check(review).forEach(Console.warn)
    }

    private mutating func readSites(at client: NodeClient) async throws {
        let fleet = try await FleetOverview(client)
        for server in fleet.servers where !server.isCentral {
            let changed: [String: Bool] = fleet.state.groups(of: server.site)
            file.sites[server.site, default: .init()].servers[server.node] = .init()
            file.sites[server.site]?.groups += (server.ticketGroups + changed.keys).filter {
                changed[$0] != false
            }
        }
    }
}
