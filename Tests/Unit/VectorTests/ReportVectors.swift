// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshMembership
import MeshReplication
import MeshTesting

/// Generates valid and invalid test vectors for a server's signed health report.
enum ReportVectors {
    static func reencode(_ bytes: [UInt8], in mesh: MeshID) throws -> [UInt8] {
        let report = try ServerReport(decoding: bytes)
        guard report.isAuthentic(in: mesh) else { throw Refusal.badSignature }
        return report.encoded
    }

    static func write(_ key: SigningKey, in mesh: MeshID) throws {
        func write(_ name: String, _ expect: String, _ bytes: [UInt8], _ text: String) throws {
            try Vector(
                name: "report-\(name).txt", format: "report", expect: expect, bytes: bytes
            ).write(text)
        }
        func report(_ change: (inout ServerReport.Content) -> Void) -> [UInt8] {
            var content = ServerReport.Content()
            content.softwareVersion = "0.1.0"
            content.disk = .init(free: 1 << 30, total: 1 << 36)
            // 200 stands for a code that only a later version knows.
            content.healthCodes = [.diskLow, .init(rawValue: 200)]
            content.recordCounts = [
                Scope(namespace: "menu", audience: .all): 12,
                Scope(namespace: "orders", audience: .site("s1")): 70_000,
            ]
            change(&content)
            let version = Presence.Version(incarnation: 5, counter: 9)
            return ServerReport(key: key, mesh: mesh, version: version, content).encoded
        }
        let good = report { _ in }
        try write("ok", "ok", good, "A report with low disk space and an unknown health code.")
        try write(
            "troubles-order", "refused \(WireError.unordered("troubles"))",
            report { $0.healthCodes.reverse() }, "Health codes in descending order.")
        try write(
            "disk", "refused \(WireError.invalid("disk"))",
            report { $0.disk = .init(free: 2, total: 1) }, "Free disk space exceeds the total.")
        try write("backup", "ok", report { $0.isBackupOverdue = true }, "An overdue backup.")
        try write(
            "relay-ok", "ok", report { $0.declinesRelay = true },
            "A report from a server that declines relayed reports.")
        // The details are the name's length, the name, 0 for a number, and 60 as a zigzag varint.
        let issue = ReportedIssue(
            code: "not_ready", subject: "", details: [7] + "seconds".utf8 + [0, 120])
        try write("issues", "ok", report { $0.issues = [issue] }, "A not_ready issue lasting 60 s.")
        var changed = good
        // Byte 57 is part of the free disk space, so the report decodes but its signature fails.
        changed[57] ^= 1
        try write("changed", "refused \(Refusal.badSignature)", changed, "Altered after signing.")
        try write(
            "version", "refused \(WireError.invalid("report version"))", [2] + good.dropFirst(),
            "Unsupported version 2.")
        try write(
            "truncated", "refused \(WireError.truncated(wanted: 64, left: 63))", good.dropLast(),
            "A valid encoding with one truncated byte.")
        try write("trailing", "refused \(WireError.trailing(1))", good + [0], "One trailing byte.")
    }
}
