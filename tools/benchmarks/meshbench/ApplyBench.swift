// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQL
import MeshStore
internal import MeshTrust
internal import Synchronization

/// Measures how fast a node verifies and stores the commits that a peer sends.
enum ApplyBench {
    static let count = 100_000
    static let runs = 5

    static func run() async throws -> [String: Any] {
        let fixture = try BenchFixture()
        defer { fixture.remove() }
        let author = fixture.identity("w")
        let messages = try fixture.log(author, "w", count: count, bytes: 300, perCommit: 256)
            .map { try CommitsMessage(decoding: $0.encoded) }
        var rates: [Double] = []
        var ratios: [Double] = []
        for run in 0..<runs {
            let store = try fixture.store("\(fixture.directory)/s\(run)", fixture.identity("a"))
            try store.reader.certificates.add(author.certificate)
            _ = try await store.writer.ingest([try fixture.policyCommit(author)])
            let seconds = try await Measure.seconds {
                for start in stride(from: 0, to: messages.count, by: 8) {
                    let part = Array(messages[start..<min(start + 8, messages.count)])
                    for outcome in try await store.writer.ingest(part) where outcome.refusal != nil
                    {
                        fatalError("refused")
                    }
                }
            }
            guard store.reader.statistics.counts.ingested == count + 1 else {
                fatalError("records are missing")
            }
            store.close()
            let baseline = await verifyEach(author.nodeKey, fixture)
            rates.append(Double(count) / seconds)
            ratios.append(Double(count) / seconds / baseline)
        }
        return [
            "records_per_s": Measure.rounded(Measure.median(rates)),
            "ratio_to_a_signature_each": Measure.rounded(Measure.median(ratios)),
        ]
    }

    /// The baseline: records per second if each had its own signature and nothing were stored.
    private static func verifyEach(_ key: SigningKey, _ fixture: BenchFixture) async -> Double {
        let body = [UInt8](repeating: 7, count: 360)
        let signature = key.sign(body, for: .record, in: fixture.root.meshID)
        let seconds = await Measure.seconds {
            for _ in 0..<5000 {
                guard
                    key.publicKey.verify(signature, of: body, for: .record, in: fixture.root.meshID)
                else {
                    fatalError("a good signature must verify")
                }
            }
        }
        return 5000 / seconds
    }
}
