// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// Stores the seed addresses of issued enrolment tickets, which a server's certificate omits.
struct TicketSeeds {
    /// One line for each ticket: its serial in hexadecimal, then its seeds.
    private static let file = "ticket-seeds"

    let folder: KeyDirectory

    func record(_ tickets: [TicketFile]) throws {
        let added = tickets.filter { !$0.seeds.isEmpty }.map {
            ([Hex.encode($0.ticket.serial)] + $0.seeds).joined(separator: " ") + "\n"
        }
        guard !added.isEmpty else { return }
        try folder.write(try folder.readOrEmpty(Self.file) + added.joined().utf8, Self.file)
    }

    func bySerial() throws -> [[UInt8]: [String]] {
        var seeds: [[UInt8]: [String]] = [:]
        for line in try folder.readOrEmpty(Self.file).split(separator: UInt8(ascii: "\n")) {
            let words: [String] = line.split(separator: UInt8(ascii: " ")).map {
                String(decoding: $0, as: UTF8.self)
            }
            if let first = words.first, let serial = Hex.decode(first) {
                seeds[serial] = Array(words.dropFirst())
            }
        }
        return seeds
    }

    /// The seed addresses for a server's replacement. The fleet-wide seeds come first. The seeds of
    /// the replaced server's ticket follow, in case the fleet-wide ones are not reachable yet.
    func inherited(from ticket: Ticket, fleet: FleetState) throws -> [String] {
        let current = fleet.seeds.map(\.description)
        let own: [String] = try bySerial()[ticket.serial] ?? []
        return Array((current + own.filter { !current.contains($0) }).prefix(TicketFile.seedsMax))
    }
}
