// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshSetup
import MeshTrust

struct GroupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "group", abstract: "Add sites to groups, remove them, and list groups.",
        subcommands: [Add.self, Remove.self, ListAll.self])

    /// The arguments that `add` and `remove` share.
    struct Selection: ParsableArguments {
        @Argument(help: "The group.") var group: String
        @Argument(help: "One or more sites.") var sites: [String]
        @OptionGroup var keys: KeysOption
        @OptionGroup var connection: Connection

        func validate() throws {
            if let name = ([group] + sites).first(where: { !Name.isValid($0) }) {
                throw ValidationError(
                    "'\(name)' is not a valid name: use up to 63 letters, digits, '.', '_' or '-'")
            }
        }

        /// Signs and submits one change for each site that does not have it yet.
        func apply(
            isMember: Bool, _ fleet: FleetOverview, keys folder: KeyDirectory, client: NodeClient
        )
            async throws
        {
            for site in Set(sites).sorted() {
                let isKnown = fleet.state.groups(of: site)[group] == isMember
                let setting: FleetChange.Setting = .membership(
                    group: group, site: site, isMember: isMember)
                if !fleet.state.isSettled(at: setting) {
                    try await FleetSigner(folder: folder).submit(
                        setting, after: fleet.state, to: client)
                }
                let change = "\(isMember ? "added to" : "removed from") group \(group)"
                Console.report("\(site) was \(isKnown ? "already " : "")\(change)")
            }
            Console.report("to see which sites have applied it, run: meshctl group list \(group)")
        }
    }

    struct Add: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Add sites to a group.",
            discussion: """
                Signs the change with the enrol key and sends it to the connected server, which \
                replicates it. Every edge server of the site, present or future, then receives the \
                group's records and content. Run this against a central server.

                Example:
                  meshctl group add north shop1 shop2
                """)

        @Flag(help: "Accept an unknown group or site.") var force = false
        @OptionGroup var selection: Selection

        var connection: Connection { selection.connection }
        var keys: KeysOption { selection.keys }
        var keyUse: KeyUse? { .signature(by: .enrol) }

        func run() async throws {
            let client = try selection.connection.client()
            let folder = try selection.keys.folder(for: selection.connection)
            let fleet = try await FleetOverview(client.acceptingPartial, root: try folder.root())
            let namespaces = try await client.namespaces().namespaces
                .filter { $0.audience == "group:\(selection.group)" }
            if !force,
                let mistake = likelyMistake(fleet, namespaces, tickets: try folder.issuedTickets())
            {
                throw Failure("\(mistake); nothing was signed. To go ahead, add --force")
            }
            try await selection.apply(isMember: true, fleet, keys: folder, client: client)
        }

        private func likelyMistake(
            _ fleet: FleetOverview, _ namespaces: [NamespaceView], tickets: [IssuedTicket]
        ) -> String? {
            let group = selection.group
            for site in selection.sites where fleet.edges(of: site).isEmpty {
                if fleet.servers.contains(where: { $0.site == site }) {
                    return "site '\(site)' has only central servers, which hold every group"
                }
                if !tickets.contains(where: { $0.site == site }) {
                    return "no server or ticket has the site '\(site)' (run: meshctl sites)"
                }
            }
            guard !namespaces.isEmpty || GroupRow.all(fleet).contains(where: { $0.group == group })
            else {
                return "no site or namespace has the group '\(group)' (run: meshctl group list)"
            }
            return nil
        }
    }

    struct Remove: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove sites from a group.",
            discussion: """
                The site's servers stop receiving and serving the group's records and content, even \
                if their tickets name the group. What they already hold stays on their disks. \
                Writes that they accepted before they learned of the change still reach the \
                centre. To shut out a stolen server, use 'meshctl revoke'.

                Example:
                  meshctl group remove north shop2
                """)

        @Flag(help: "Accept a site that is not known to be in the group.") var force = false
        @OptionGroup var selection: Selection

        var connection: Connection { selection.connection }
        var keys: KeysOption { selection.keys }
        var keyUse: KeyUse? { .signature(by: .enrol) }

        func run() async throws {
            let client = try selection.connection.client()
            let folder = try selection.keys.folder(for: selection.connection)
            let fleet = try await FleetOverview(client.acceptingPartial, root: try folder.root())
            let rows: [GroupRow] = GroupRow.all(fleet).filter { $0.group == selection.group }
            let known: [String] = rows.map(\.site)
            if !force, let site = selection.sites.first(where: { !known.contains($0) }) {
                throw Failure(
                    "site '\(site)' is not in group '\(selection.group)' (run: meshctl group list); nothing was signed. To go ahead, add --force"
                )
            }
            try Consent.require(
                rows.filter { $0.member && selection.sites.contains($0.site) }.map {
                    "\($0.site) will stop serving the records and content of the group \($0.group)"
                })
            try await selection.apply(isMember: false, fleet, keys: folder, client: client)
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the sites of each group, and which have applied a change.",
            discussion: """
                Run this against a central server. Exits with 2 if a site has not applied a change, \
                or if the tickets of its servers disagree about a group.
                """)

        @OptionGroup var output: Output
        @Argument(help: "Show only this group.") var group: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            try await output.show {
                let fleet = try await FleetOverview(client)
                let rows = GroupRow.all(fleet).filter { group == nil || $0.group == group }
                if let group, rows.isEmpty {
                    throw Failure("no site is in group '\(group)'", code: 4)
                }
                try show(rows)
                return rows.allSatisfy(\.servers.isEmpty) && !fleet.isPartial
                    ? .success : ExitCode(2)
            }
        }

        private func show(_ rows: [GroupRow]) throws {
            try output.list(rows, json: ["groups": rows], names: Set(rows.map(\.group)).sorted()) {
                output.table(["GROUP", "SITE", "MEMBER", "SOURCE", "STATUS"], rows.map(\.cells))
                for row in rows where row.status == GroupRow.partial {
                    Console.warn(
                        "\(row.site) receives \(row.group) only while its gateway has that group; declare it in the fleet file, or without one run: meshctl group add \(row.group) \(row.site)"
                    )
                }
            }
        }
    }
}
