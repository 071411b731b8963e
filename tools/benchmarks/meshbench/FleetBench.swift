// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshMembership
import MeshStore
import MeshTrust

/// Measures status requests at a centre that knows 10,000 servers, and their effect on clients.
enum FleetBench {
    private static let servers = 10_000
    private static let perSite = 3

    static func run(program: String) async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let data = "\(fixture.directory)/node"
        let identity = try StartBench.join(fixture, data)
        let store = try fixture.store("\(data)/mesh.sqlite", identity)
        Measure.log("making \(servers) servers")
        var reports: [(NodeID, [UInt8], Duration)] = []
        for number in 0..<servers {
            let server = fixture.identity(
                "till-\(number)", site: "s\(number / perSite)", central: false)
            try store.reader.certificates.add(server.certificate)
            var content = ServerReport.Content()
            content.softwareVersion = "0.1.0"
            content.disk = .init(free: 1 << 36, total: 1 << 38)
            content.recordCounts = [
                Scope(namespace: "orders", audience: .site("s\(number / perSite)")): 7
            ]
            let report = ServerReport(
                key: server.nodeKey, mesh: fixture.root.meshID,
                version: .init(incarnation: 1, counter: 1),
                content)
            reports.append((server.certificate.node, report.encoded, .seconds(number % 60)))
        }
        try store.reader.peers.save(reports: reports)
        store.close()
        let node = try DaemonProcess(program, data)
        defer { node.stop() }
        let idleLatencies = try (0..<200).map { _ in try milliseconds(for: curl("/livez")) }
        var results: [String: Any] = ["servers": servers]
        let api = try (0..<9).map { _ in try milliseconds(for: curl("/v1/sites")) }
        results["api_sites_ms"] = Measure.rounded(Measure.median(api))
        for (name, arguments) in [
            ("sites_ms", ["sites", "--url", base]), ("peers_ms", ["peers", "--url", base]),
        ] {
            let ctl = URL(fileURLWithPath: program).deletingLastPathComponent().path + "/meshctl"
            let times = try (0..<9).map { _ in try milliseconds(for: (ctl, arguments)) }
            results[name] = Measure.rounded(Measure.median(times))
        }
        // Measure a client's latency while status requests run continuously.
        let statusLoad = try launch(
            "/bin/sh", ["-c", "while curl -sfo /dev/null \(base)/v1/sites; do :; done"])
        let loadedLatencies = try (0..<200).map { _ in try milliseconds(for: curl("/livez")) }
        statusLoad.terminate()
        statusLoad.waitUntilExit()
        results["read_alone_ms"] = Measure.rounded(Measure.median(idleLatencies))
        results["read_beside_ms"] = Measure.rounded(Measure.median(loadedLatencies))
        results["rss_mib"] = Measure.rounded(Double(node.residentBytes) / 1_048_576)
        return results
    }

    private static let base = "http://127.0.0.1:17399"

    private static func curl(_ path: String) -> (String, [String]) {
        ("/usr/bin/curl", ["-sf", base + path])
    }

    private static func launch(_ program: String, _ arguments: [String]) throws -> Process {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = arguments
        process.standardOutput = FileHandle.nullDevice
        process.standardError = FileHandle.nullDevice
        try process.run()
        return process
    }

    /// Runs a command, and returns its duration in milliseconds.
    private static func milliseconds(for command: (program: String, words: [String])) throws
        -> Double
    {
        let start = ContinuousClock.now
        let process = try launch(command.program, command.words)
        // `waitUntilExit` polls, which is too coarse for timing.
        var status: siginfo_t = siginfo_t()
        waitid(P_PID, id_t(process.processIdentifier), &status, WEXITED | WNOWAIT)
        let (seconds, attoseconds) = (ContinuousClock.now - start).components
        process.waitUntilExit()
        // `meshctl sites` exits with 2 if a site is offline, as all are here.
        guard [0, 2].contains(process.terminationStatus) else {
            throw CocoaError(.executableLoad)
        }
        return (Double(seconds) + Double(attoseconds) / 1e18) * 1000
    }
}
