// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshIdentity
import MeshSetup
import MeshTrust

/// Tickets for a fleet.
struct TicketBatch: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "batch", abstract: "Makes a ticket for each row of a table.",
        discussion: """
            FILE is a CSV file whose first line names its columns: site and node, and where you need them central (yes or
            no), approval (yes or no), groups and seeds (separated by spaces). For example:

                site,node,seeds
                s12,till-1,hq.example:7374
                s12,till-2,hq.example:7374

            The ticket of s12/till-1 is DIR/s12/till-1.ticket. A row whose ticket is there is left out, so that the
            same file serves again once sites were added. Tickets do not end by themselves, because no server believes
            another's clock: cancel those that nobody used with 'meshctl ticket cancel --older-than DAYS'.
            """)

    @Argument(help: "The table.") var file: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The directory for the tickets.") var outDir: String

    func run() throws {
        let orders = try FleetTable.orders(in: file)
        let missing = orders.filter { !FileManager.default.fileExists(atPath: path(of: $0)) }
        guard !missing.isEmpty else {
            return Console.complain("all \(orders.count) tickets are in \(outDir)")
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
            "\(missing.count) tickets are in \(outDir)"
                + (others > 0 ? "; \(others) were there already" : ""))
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
            throw Failure("\(file):1: no column is called '\(unknown)'; there are: \(list)")
        }
        guard Set(titles).count == titles.count, titles.contains("site"), titles.contains("node")
        else { throw Failure("\(file):1: the columns site and node, and each once") }
        var orders: [TicketOrder] = []
        var lines: [String: Int] = [:]
        while let fields = try reader.next() {
            let place = "\(file):\(reader.line)"
            guard fields.count == titles.count else {
                throw Failure("\(place): \(fields.count) fields, but \(titles.count) columns")
            }
            let row = Dictionary(uniqueKeysWithValues: zip(titles, fields.map(text)))
            let order = TicketOrder(
                site: row["site"] ?? "", node: row["node"] ?? "",
                isCentral: try isYes(row["central"], place), groups: words(row["groups"]),
                seeds: words(row["seeds"]), needsApproval: try isYes(row["approval"], place))
            if let fault = order.fault { throw Failure("\(place): \(fault)") }
            let name = "\(order.site)/\(order.node)"
            if let first = lines.updateValue(reader.line, forKey: name) {
                throw Failure("\(place): \(name) stands in line \(first) already")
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
        case .some(let other): throw Failure("\(place): '\(other)' is neither yes nor no")
        }
    }
}
