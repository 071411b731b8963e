// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Ages a `CinemaChain`, and measures what its servers cost after the second year and the last.
package struct AgeingBenchmark {
    package struct Options: Sendable {
        package var cinemas: Int = 1
        package var years: Int = 5
        /// For each cinema and simulated day.
        package var seats: Int = 20
        /// Of each of a cinema's servers in a year. It must be a multiple of `days`.
        package var reboots: Int = 365
        /// The days of each year that are simulated. Each begins with a reboot.
        package var days: Int = 365

        package init() {}
    }

    package enum Cost: String, CaseIterable, Sendable {
        case records = "live records"
        case disk = "disk, bytes"
        case memory = "heap, bytes"
        case memoryBesideSQLite = "heap without SQLite's, bytes"
        case start = "start, CPU microseconds"
        case idle = "idle traffic, bytes a minute"
        case fillBytes = "fill, bytes"
        case fillCPU = "fill, CPU microseconds"
    }

    package struct Measurement: Sendable {
        package let year: Int
        package let server: String
        package var costs: [Cost: Int] = [:]
        /// Whether a seat of the first day is still stored.
        package var hasExpiredSeat: Bool = false
        package var files: [String: [UInt8]] = [:]
    }

    /// A cinema's heap depends on which scopes it has purged that day, so its peak is taken over
    /// these days and the last.
    private static let lastEvenings: Range<Int> = 338..<365

    private let chain: CinemaChain
    private var shops: ShopChain { chain.shops }
    private var servers: Servers { chain.cluster.servers }

    package static func run(
        _ options: Options, seed: UInt64, usage: any UsageMeter, report: (Measurement) -> Void
    ) throws {
        let chain = CinemaChain(options, seed: seed, usage: usage)
        defer { chain.cluster.tearDown() }
        let benchmark = AgeingBenchmark(chain: chain)
        var pairs: [[SimulatedNode]] = [[chain.shops.centre, chain.shops.secondCentre]]
        // Among many cinemas, the others' CPU time would hide that of one fill.
        if options.cinemas == 1 { pairs += chain.cinemas }
        try chain.setUp()
        for year in 1...options.years {
            let isMeasured: Bool = year == 2 || year == options.years
            let till: SimulatedNode = chain.cinemas[0][0]
            var peak: [Cost: Int] = [:]
            try chain.live(year: year) { (day: Int) throws -> Void in
                guard isMeasured, options.cinemas == 1, lastEvenings.contains(day) else { return }
                peak.merge(try benchmark.measureHeap(of: till)) { max($0, $1) }
            }
            for pair in pairs.reversed() where isMeasured {
                var result = try benchmark.measure(pair[0], beside: pair[1], year: year)
                if pair[0] === till { result.costs.merge(peak) { max($0, $1) } }
                report(result)
            }
        }
    }

    /// - Parameter neighbour: The server that loses its disk, so that it has to fill.
    private func measure(_ node: SimulatedNode, beside neighbour: SimulatedNode, year: Int) throws
        -> Measurement
    {
        var result = Measurement(year: year, server: node.name)
        result.costs = try measureHeap(of: node)
        let reader: StoreReader = try shops.store(of: node).reader
        result.costs[.records] = try reader.scopes().map { try reader.liveCount(in: $0) }
            .reduce(0, +)
        let seats = Scope(namespace: "seats", audience: .site(chain.cinemas[0][0].site))
        result.hasExpiredSeat = try reader.get(RecordKey("1/0"), in: seats) != nil
        try shops.switchOff(node)
        result.files = node.disk.contents
        result.costs[.disk] = result.files.values.reduce(0) { $0 + $1.count }
        result.costs[.start] = try (0..<9).map { _ in try timeStart(of: node) }.min()

        servers.start(node)
        try chain.converge()
        try chain.run(for: .seconds(30))
        let idle: Int = try countBytes(where: { $0.site == node.site || $1.site == node.site }) {
            try chain.run(for: .seconds(60))
            try chain.run(for: .seconds(60))
        }
        result.costs[.idle] = idle / 2

        let wasUp: Bool = neighbour.isUp
        try shops.switchOff(neighbour)
        neighbour.disk.wipe()
        var cpu: Int = 0
        let fill: Int = try countBytes(where: { $1 === neighbour }) {
            servers.start(neighbour)
            cpu = try chain.converge()
        }
        result.costs[.fillBytes] = fill
        result.costs[.fillCPU] = cpu
        if !wasUp { try shops.switchOff(neighbour) }
        return result
    }

    /// Measures what ending the process frees, and starts it again.
    private func measureHeap(of node: SimulatedNode) throws -> [Cost: Int] {
        let heap: Int = try chain.usage.heapBytes()
        let sqlite: Int64 = sqlite3_memory_used()
        chain.kill(node)
        let freed: Int = try heap - chain.usage.heapBytes()
        let freedBySQLite = Int(sqlite - sqlite3_memory_used())
        servers.start(node)
        return [.memory: freed, .memoryBesideSQLite: freed - freedBySQLite]
    }

    /// Times what a server does before it has a peer: start-up, digests and retention's first pass.
    private func timeStart(of node: SimulatedNode) throws -> Int {
        defer { servers.stop(node) }
        let before: Int = chain.usage.cpuMicroseconds
        servers.start(node)
        let reader: StoreReader = try shops.store(of: node).reader
        _ = try reader.readDigests { index in try index.scopes().map { try index.trie(of: $0).root }
        }
        _ = try reader.knownCounts()
        try chain.purge(at: node)
        return chain.usage.cpuMicroseconds - before
    }

    private func countBytes(
        where isCounted: @escaping (_ from: SimulatedNode, _ to: SimulatedNode) -> Bool,
        during body: () throws -> Void
    ) throws -> Int {
        var total: Int = 0
        chain.cluster.network.meter = { from, to, count in
            if isCounted(from, to) { total += count }
        }
        defer { chain.cluster.network.meter = nil }
        try body()
        return total
    }
}
