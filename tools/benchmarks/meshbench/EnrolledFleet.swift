// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mesh
import MeshCore
import MeshCrypto
import MeshMembership
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTrust

/// `enrol DATA KEYS SITES` gives a stopped central server the state of a fleet that is offline.
///
/// Each site has three approved servers with their last reports, one group change, and one erasure
/// in the namespace `orders`.
struct EnrolledFleet {
    private static let sitesPerBatch: Int = 250

    private let storeIdentity: DataDirectory.Identity
    private let store: Store
    private let enrolKey: SigningKey
    private let ticketLog: URL
    private let now: UInt64 = UInt64(Date().timeIntervalSince1970 * 1000)
    private var mesh: MeshID { storeIdentity.root.meshID }

    init(data: String, keys: String) throws {
        let directory = DataDirectory(data)
        guard let seed = Bytes32(try Data(contentsOf: URL(fileURLWithPath: "\(keys)/enrol.key")))
        else { throw CocoaError(.fileReadCorruptFile) }
        enrolKey = SigningKey(seed: seed)
        ticketLog = URL(fileURLWithPath: "\(keys)/tickets")
        storeIdentity = try directory.identity()
        store = try Store(path: directory.database, identity: storeIdentity, lock: nil) {
            UInt64(Date().timeIntervalSince1970 * 1000)
        }
    }

    func fill(sites count: Int) async throws {
        defer { store.close() }
        var tickets = try Data(contentsOf: ticketLog)
        for start in stride(from: 0, to: count, by: Self.sitesPerBatch) {
            let sites: [String] = (start..<min(start + Self.sitesPerBatch, count)).map { "s\($0)" }
            tickets += Data(try addServers(to: sites).joined().utf8)
            try await addDocuments(for: sites)
        }
        try tickets.write(to: ticketLog)
    }

    /// - Returns: the lines for the key directory's list of tickets.
    private func addServers(to sites: [String]) throws -> [String] {
        var content = ServerReport.Content()
        content.softwareVersion = meshVersion
        var reports: [(NodeID, [UInt8], Duration)] = []
        var lines: [String] = []
        for site in sites {
            for name in ["a", "b", "c"] {
                let (node, key): (SigningKey, SigningKey) = (BenchFixture.key(), BenchFixture.key())
                let ticket = Ticket(
                    key: key.publicKey.id,
                    serial: Ticket.serial(milliseconds: now, random: Sodium.random(10)), site: site,
                    node: name, isCentral: false, groups: [],
                    grants: Grant.edge(site: site, groups: []), needsApproval: true)
                let certificate: Certificate = TicketFile(
                    root: storeIdentity.root, enrol: enrolKey, secrets: storeIdentity.secrets,
                    ticketSeed: key.seed,
                    ticket: ticket, seeds: []
                ).certificate(node: node, linkKey: AgreementKey(secret: node.seed).publicKey)
                try store.reader.certificates.add(certificate.approved(by: enrolKey, in: mesh))
                let report = ServerReport(
                    key: node, mesh: mesh, version: .init(incarnation: 1, counter: 1), content)
                reports.append((certificate.node, report.encoded, .zero))
                let hash: Digest = Allowlist.entry(of: ticket.body, for: .ticket)
                lines.append("\(Hex.encode(ticket.serial)) \(now) \(site) \(name) \(hash)\n")
            }
        }
        try store.reader.peers.save(reports: reports)
        return lines
    }

    private func addDocuments(for sites: [String]) async throws {
        var changes: [Write] = []
        var requests: [WriteRequest] = []
        for site in sites {
            let change = FleetChange(
                .membership(group: "north", site: site, isMember: true), created: now,
                key: enrolKey,
                mesh: mesh)
            changes.append(
                Write(
                    .put, try RecordKey("\(change.id)"), contentType: FleetChange.contentType,
                    body: change.encoded))
            let scope = Scope(namespace: "orders", audience: .site(site))
            let erasure = try Erasure(
                of: [Erasure.Target(key: RecordKey("customer"), in: scope, mesh: mesh)], in: scope,
                before: now, cutoffs: .empty, key: enrolKey, mesh: mesh)
            let write = Write(
                .put, erasure.key, contentType: Erasure.contentType, body: erasure.encoded)
            requests.append(WriteRequest(scope: Erasure.scope(for: scope), writes: [write]))
        }
        requests.append(WriteRequest(scope: FleetChange.scope, writes: changes))
        try await withThrowingTaskGroup(of: Void.self) { [store, requests] group in
            for request in requests { group.addTask { _ = try await store.writer.write(request) } }
            try await group.waitForAll()
        }
    }
}
