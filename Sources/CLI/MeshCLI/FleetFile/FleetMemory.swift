// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// What the applied fleet files have declared, from the revisions that the mesh stores.
///
/// Entries hold only differences, and all of them count, including concurrent ones.
struct FleetMemory {
    /// Oldest first.
    private(set) var revisions: [FleetRevision] = []
    /// What a file has declared and no revision has removed, as in `FleetFile.names`.
    private(set) var names: Set<String> = []
    let unreadableCount: Int
    /// By origin, the names that it has added since it last completed a revision.
    private var unfinished: [String: Set<String>] = [:]

    init(_ state: FleetState = FleetState()) {
        let entries: [RevisionEntry?] = RevisionEntry.all(in: state)
        unreadableCount = entries.count { $0 == nil }
        for case let entry? in entries { insert(entry) }
    }

    /// The sites that have a declared server.
    var sites: Set<String> { Set(declared("server").map { String($0.prefix { $0 != "/" }) }) }

    /// The declared things of one kind, such as `channel`.
    func declared(_ kind: String) -> [String] {
        names.filter { $0.hasPrefix(kind + " ") }.map { String($0.dropFirst(kind.count + 1)) }
    }

    /// Whether a revision has issued a server's ticket, or is issuing it from another origin.
    func hasIssuedTicket(of server: String, askedBy origin: String) -> Bool {
        let name: String = "server \(server)"
        return names.contains(name) && unfinished[origin]?.contains(name) != true
    }

    private mutating func insert(_ entry: RevisionEntry) {
        let revision: FleetRevision = entry.revision
        guard revision.isComplete else {
            revisions.append(revision)
            names.formUnion(entry.names)
            unfinished[revision.origin, default: []].formUnion(entry.names)
            return
        }
        names.subtract(entry.names)
        unfinished[revision.origin] = nil
        if let index = revisions.lastIndex(where: { $0.id == revision.id }) {
            revisions[index].isComplete = true
        }
    }
}

extension FleetFile {
    /// What the file declares and a single command could make too, each as `KIND NAME`.
    var names: Set<String> {
        var all: [String] = seeds.isEmpty ? [] : ["list of seeds"]
        all += statements.keys.map { "statement \($0)" }
        all += channels.keys.map { "channel \($0)" }
        for (name, namespace) in namespaces {
            all.append("namespace \(name)")
            if namespace.index != nil { all.append("index \(name)") }
            if namespace.schema != nil { all.append("schema \(name)") }
        }
        for (name, site) in sites {
            all += site.servers.keys.map { "server \(name)/\($0)" }
            all += site.groups.map { "group \(name)/\($0)" }
        }
        for (name, grants) in tokens {
            for grant in grants { all += sites(of: grant).map { "token \($0)/\(name)" } }
        }
        return Set(all)
    }

    /// Whether a name belongs to a namespace or site that the file omits. No plan covers it.
    func omitsParent(of name: String) -> Bool {
        let words: [String] = name.split { $0 == " " || $0 == "/" }.map(String.init)
        guard words.count > 1 else { return false }
        return switch words[0] {
        case "index", "schema": namespaces[words[1]] == nil
        case "group": sites[words[1]] == nil
        default: false
        }
    }
}
