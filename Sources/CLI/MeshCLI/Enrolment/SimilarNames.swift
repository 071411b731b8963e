// SPDX-License-Identifier: Apache-2.0

import MeshSetup
import MeshTrust

/// Finds new names that differ from an earlier one only in case or punctuation.
///
/// Sites, servers and groups cannot be renamed, so such a slip would split one of them for good.
struct SimilarNames {
    /// The first spelling of each name, by its kind and its letters and digits.
    private var spellings: [[String]: String] = [:]
    private var known: Set<[String]> = []

    /// Returns a warning for each new name that resembles a known one.
    mutating func add(site: String, node: String, groups: [String]) -> [String] {
        let warnings: [String?] =
            [add(site, kind: "site"), add(node, kind: "server", prefix: "\(site)/")]
            + groups.map { add($0, kind: "group") }
        return warnings.compactMap { $0 }
    }

    private mutating func add(_ name: String, kind: String, prefix: String = "") -> String? {
        guard known.insert([kind, prefix, name]).inserted else { return nil }
        let key: [String] = [kind, prefix, Self.folded(name)]
        guard let first = spellings[key] else {
            spellings[key] = name
            return nil
        }
        return
            "the \(kind) '\(prefix)\(name)' differs from '\(prefix)\(first)' only in case or punctuation; they are separate \(kind)s, and cannot be renamed"
    }

    /// Punctuation between digits is significant: `1-11` is not `11-1`.
    private static func folded(_ name: String) -> String {
        name.lowercased().split { "._-".contains($0) }.reduce(into: "") { text, part in
            if text.last?.isNumber == true, part.first?.isNumber == true { text += "-" }
            text += part
        }
    }
}

extension SimilarNames {
    static func warn(of orders: [TicketOrder], folder: KeyDirectory?) throws {
        for warning in try warnings(of: orders, folder: folder) {
            Console.warn(warning)
        }
    }

    /// Compares the names of new tickets with each other, and with those issued from `folder`.
    static func warnings(of orders: [TicketOrder], folder: KeyDirectory?) throws -> [String] {
        var names = SimilarNames()
        if let folder {
            let bodies: [[UInt8]: Ticket] = try TicketBodies(folder: folder).bySerial()
            for ticket in try folder.issuedTickets() {
                _ = names.add(
                    site: ticket.site, node: ticket.node,
                    groups: bodies[ticket.serial]?.groups ?? [])
            }
        }
        return orders.flatMap { names.add(site: $0.site, node: $0.node, groups: $0.groups) }
    }
}
