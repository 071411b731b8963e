// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshStore
import MeshTrust
import MeshCrypto

/// Measures the startup time of `meshd` with a million records, and its resource use when idle.
enum StartBench {
    static func run(program: String) async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let data = "\(fixture.directory)/node"
        let identity = try join(fixture, data)
        let store = try fixture.store("\(data)/mesh.sqlite", identity)
        let author = fixture.identity("w")
        try store.reader.certificates.add(author.certificate)
        var messages = try fixture.log(author, "w", count: 1_000_000, bytes: 100, perCommit: 1000)
        messages.insert(try fixture.policyCommit(author), at: 0)
        for start in stride(from: 0, to: messages.count, by: 16) {
            _ = try await store.writer.ingest(
                Array(messages[start..<min(start + 16, messages.count)]))
        }
        let bytes = try store.reader.diskBytes()
        store.close()
        var times: [Double] = []
        var reads: [Double] = []
        for _ in 0..<5 {
            let node = try DaemonProcess(program, data)
            times.append(node.readyAfter * 1000)
            reads.append(Double(node.bytesRead))
            node.stop()
        }
        return [
            "ready_ms": Measure.rounded(Measure.median(times)), "records": 1_000_000,
            "database_bytes": bytes, "bytes_read_until_ready": Int(Measure.median(reads)),
        ]
    }

    /// Measures the resident memory and CPU use of an idle server over 30 seconds.
    static func idle(program: String) throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let data = "\(fixture.directory)/node"
        _ = try join(fixture, data)
        let node = try DaemonProcess(program, data)
        Thread.sleep(forTimeInterval: 3)
        let before = node.processorSeconds
        Thread.sleep(forTimeInterval: 30)
        let used = node.processorSeconds - before
        let resident = node.residentBytes
        node.stop()
        return [
            "rss_mib": Measure.rounded(Double(resident) / 1_048_576),
            "cpu_percent": Measure.rounded(used / 30 * 100),
        ]
    }

    static func join(_ fixture: BenchFixture, _ data: String) throws -> DataDirectory.Identity {
        let ticketKey = BenchFixture.key()
        let ticket = Ticket(
            key: ticketKey.publicKey.id, serial: Sodium.random(16), site: "hq", node: "n",
            isCentral: true, groups: [], grants: Grant.central)
        let file = TicketFile(
            root: fixture.root, enrol: fixture.enrolKey, secrets: MeshSecrets(fixture.secret),
            ticketSeed: ticketKey.seed,
            ticket: ticket, seeds: [])
        _ = try DataDirectory(data).join(file)
        return try DataDirectory(data).identity()
    }
}
