// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshIdentity
import MeshSetup
import MeshTrust

/// Tickets for a fleet.
struct TicketBatch: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "batch", abstract: "Create a ticket for each row of a CSV file.",
        discussion: """
            The first line names the columns. site and node are required. central and approval \
            (yes or no), and groups and seeds (space-separated), are optional:

              site,node,seeds
              s12,server1,hq.example:7374
              s12,server2,hq.example:7374

            The ticket for s12/server1 is written to s12/server1.ticket in the output directory. \
            Rows whose ticket file exists are skipped, so you can add rows and run the command \
            again. Tickets do not expire, because servers do not trust each other's clocks. Cancel \
            unused ones with 'meshctl ticket cancel --older-than DAYS'.

            Example:
              meshctl ticket batch servers.csv --out-dir tickets
            """)

    @Argument(help: "The CSV file.") var file: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The directory to write the tickets to.") var outDir: String

    func run() throws {
        let orders = try FleetTable.orders(in: file)
        let missing = orders.filter { !FileManager.default.fileExists(atPath: path(of: $0)) }
        guard !missing.isEmpty else {
            return Console.complain("all \(orders.count) tickets already exist in \(outDir)")
        }
        for site in Set(missing.map(\.site)) {
            try FileManager.default.createDirectory(
                atPath: "\(outDir)/\(site)", withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700])
        }
        for (order, ticket) in zip(missing, try keys.folder().makeTickets(missing)) {
            try DataDirectory.write(Array(ticket.text.utf8), to: path(of: order), mode: 0o600)
        }
        let others = orders.count - missing.count
        Console.complain(
            "tickets written to \(outDir): \(missing.count)"
                + (others > 0 ? "; already present: \(others)" : ""))
    }

    private func path(of order: TicketOrder) -> String {
        "\(outDir)/\(order.site)/\(order.node).ticket"
    }
}

/// The table of `ticket batch`.
enum FleetTable {
    private static let columns = ["site", "node", "central", "approval", "groups", "seeds"]

    /// Reads all rows; what is wrong is named with its line, before anything is made.
    static func orders(in file: String) throws -> [TicketOrder] {
        var reader = try CSVReader(file, separator: UInt8(ascii: ","), encoding: .utf8)
        guard let titles = try reader.next()?.map(text) else { throw Failure("\(file) is empty") }
        if let unknown = titles.first(where: { !columns.contains($0) }) {
            throw Failure("\(file):1: unknown column '\(unknown)'; the valid columns are \(list)")
        }
        guard Set(titles).count == titles.count, titles.contains("site"), titles.contains("node")
        else {
            throw Failure(
                "\(file):1: the header must include the columns site and node, and no column twice")
        }
        var orders: [TicketOrder] = []
        var lines: [String: Int] = [:]
        while let fields = try reader.next() {
            let place = "\(file):\(reader.line)"
            guard fields.count == titles.count else {
                throw Failure("\(place): expected \(titles.count) fields, found \(fields.count)")
            }
            let row = Dictionary(uniqueKeysWithValues: zip(titles, fields.map(text)))
            let order = TicketOrder(
                site: row["site"] ?? "", node: row["node"] ?? "",
                isCentral: try isYes(row["central"], place), groups: words(row["groups"]),
                seeds: words(row["seeds"]), needsApproval: try isYes(row["approval"], place))
            if let fault = order.fault { throw Failure("\(place): \(fault)") }
            let name = "\(order.site)/\(order.node)"
            if let first = lines.updateValue(reader.line, forKey: name) {
                throw Failure("\(place): \(name) is already listed on line \(first)")
            }
            orders.append(order)
        }
        return orders
    }

    private static var list: String { columns.joined(separator: ", ") }

    private static func text(_ field: [UInt8]) -> String {
        String(decoding: field, as: UTF8.self).trimmingCharacters(in: .whitespaces)
    }

    private static func words(_ field: String?) -> [String] {
        (field ?? "").split(separator: " ").map(String.init)
    }

    private static func isYes(_ field: String?, _ place: String) throws -> Bool {
        switch field {
        case nil, "", "no": return false
        case "yes": return true
        case .some(let other): throw Failure("\(place): expected yes or no, not '\(other)'")
        }
    }
}
