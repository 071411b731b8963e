// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTrust

/// The sites of a fleet file and their signed changes, as a key directory last saw them. With
/// these, a command that has no connection can provision a ticket.
struct DeclaredSites {
    /// Each line is `site NAME`, or `change` and a signed change in hexadecimal.
    private static let file: String = "declared-sites"

    private var sites: Set<String> = []
    private(set) var state: FleetState

    /// Reads the directory's record, and merges it with newer changes.
    init(in folder: KeyDirectory, merging fleet: FleetState) throws {
        state = fleet
        let root: RootDocument = try folder.root()
        for (index, line) in try folder.readOrEmpty(Self.file).split(separator: 0x0a).enumerated() {
            let value = String(decoding: line.drop { $0 != 0x20 }.dropFirst(), as: UTF8.self)
            if line.starts(with: "site ".utf8) {
                sites.insert(value)
                continue
            }
            guard let bytes = Hex.decode(value), let change = try? FleetChange(verified: bytes)
            else {
                throw Failure(
                    "\(folder.path)/\(Self.file):\(index + 1): malformed entry; delete the file and run 'meshctl fleet apply'"
                )
            }
            if change.isValid(under: root) { state.insert(change) }
        }
    }

    func contains(_ site: String) -> Bool {
        sites.contains(site) || !state.declared("site", for: .site(site)).isEmpty
    }

    mutating func record(_ added: some Sequence<String>, in folder: KeyDirectory) throws {
        sites.formUnion(added)
        let winners: [FleetChange] = state.changes.map(\.value).filter {
            state.latest(of: $0.setting) == $0
        }
        let lines: [String] =
            sites.map { "site \($0)\n" } + winners.map { "change \(Hex.encode($0.encoded))\n" }
        let bytes: [UInt8] = Array(lines.sorted().joined().utf8)
        if try bytes != folder.readOrEmpty(Self.file) { try folder.write(bytes, Self.file) }
    }

    /// The changes that decide the groups and the settings of a ticket's server.
    func changes(for ticket: Ticket) -> [FleetChange] {
        let changed: [String: Bool] = ticket.isCentral ? [:] : state.groups(of: ticket.site)
        let groups: [String] = Set(ticket.groups + changed.keys).filter { changed[$0] ?? true }
        let memberships: [FleetChange.Setting] = changed.keys.sorted().map {
            .membership(group: $0, site: ticket.site, isMember: true)
        }
        let settings: [FleetChange.Setting] = Declaration.Subject.including(
            site: ticket.site, node: ticket.node, groups: groups
        ).map { .declaration(Declaration(topic: RemoteSettings.topic, subject: $0, values: [:])) }
        return (memberships + settings).compactMap(state.latest(of:))
    }
}
