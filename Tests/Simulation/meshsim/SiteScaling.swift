// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshSimulator

/// `meshsim --site`: measures membership traffic, failure detection and broadcast by site size.
enum SiteScaling {
    static func show(_ sizes: [Int], seed: UInt64) throws {
        print(
            "servers  cold s  links  msg/s  B/s   silent s (first, all)  killed s (all)  pushes/commit/server  last s"
        )
        fflush(nil)
        for size in sizes { try printRow(size, seed) }
    }

    private static func printRow(_ size: Int, _ seed: UInt64) throws {
        let site = SiteSimulation(servers: size, seed: seed)

        let coldStart = site.run(atMost: .seconds(300)) { site.countSeeingPeers(size - 1) == size }
        site.run(.seconds(60))
        let before = site.sent
        site.run(.seconds(60))
        let after = site.sent
        let linkCounts = site.linkCounts
        // The first commits build the broadcast tree, so only the later ones are measured.
        for sequence in 1...20 as ClosedRange<UInt64> { try write(site, sequence) }
        let (deliveries, measured) = (site.commitDeliveries, 20...40 as ClosedRange<UInt64>)
        var slowest = Duration.zero
        for sequence in measured.dropFirst() { slowest = try max(slowest, write(site, sequence)) }
        let pushes = Double(site.commitDeliveries - deliveries) / 20 / Double(max(size - 1, 1))
        let silent = measureDetection(site, size - 1, silently: true, alive: size - 1)
        let killed = measureDetection(site, size - 2, silently: false, alive: size - 2)
        let cells: [String] = [
            "\(size)", text(coldStart),
            String(format: "%.1f/%d", mean(linkCounts), linkCounts.max() ?? 0),
            String(format: "%.1f", Double(after.messages - before.messages) / 60 / Double(size)),
            "\((after.bytes - before.bytes) / 60 / size)",
            "\(text(silent.first)), \(text(silent.all))", text(killed.all),
            String(format: "%.2f", pushes), text(slowest),
        ]
        print(cells.joined(separator: "  "))
        fflush(nil)
    }

    @discardableResult
    private static func write(
        _ site: SiteSimulation, _ sequence: UInt64
    ) throws -> Duration {
        try site.write(0, sequence: sequence)
        let all = site.linkCounts.count
        let elapsed = site.run(atMost: .seconds(10)) {
            site.replicaCount(of: 0, sequence: sequence) == all
        }
        site.run(.milliseconds(500))
        return elapsed ?? .seconds(999)
    }

    private static func measureDetection(
        _ site: SiteSimulation, _ index: Int, silently: Bool, alive: Int
    ) -> (first: Duration?, all: Duration?) {
        site.kill(index, silently: silently)
        let first = site.run(atMost: .seconds(300)) { site.countDetectingFailure(of: index) > 0 }
        let rest = site.run(atMost: .seconds(300)) {
            site.countDetectingFailure(of: index) == alive
        }
        guard let first, let rest else { return (first, nil) }
        return (first, first + rest)
    }

    /// Counts how often packet loss makes a server declare a live peer unreachable.
    static func countFalseAlarms(_ size: Int, loss: Double, hours: Int, seed: UInt64) -> UInt64 {
        let site = SiteSimulation(servers: size, seed: seed)
        site.loss = loss
        _ = site.run(atMost: .seconds(300)) { site.countSeeingPeers(size - 1) == size }
        let before = site.unreachableCount
        site.run(.seconds(3600 * hours))
        return site.unreachableCount - before
    }

    private static func mean(_ numbers: [Int]) -> Double {
        Double(numbers.reduce(0, +)) / Double(max(numbers.count, 1))
    }

    private static func text(_ duration: Duration?) -> String {
        duration.map {
            String(
                format: "%.1f",
                Double($0.components.seconds) + Double($0.components.attoseconds) / 1e18)
        } ?? "-"
    }
}
