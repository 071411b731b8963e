// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import Testing

/// An incident reports damage, such as discarded writes, until an operator acknowledges it. Reports
/// of the same incident are merged. It counts the affected records, and lists at most 50.
@Suite struct `An incident` {
    private let node: NodeID = NodeID([UInt8](repeating: 7, count: 32))!

    /// An incident about the discarded orders with these sequence numbers.
    private func found(_ sequences: some Sequence<UInt64>, at time: UInt64 = 1) throws -> Incident {
        var incident = Incident(.discarded, of: node)
        incident.detectedAt = time
        for sequence in sequences {
            let dot = Dot(
                author: Author(node: node, generation: WriterGeneration(2)), sequence: sequence)
            incident.add(try RecordKey("o/\(sequence)"), in: Scope("orders@site/s1")!, at: dot)
        }
        return incident
    }

    @Test func `counts each record once and lists only some`() throws {
        let all = try #require(Incident.merged([found(1...3000), found(2001...4000)]))
        #expect(all.count == 4000 && all.isCountComplete && all.examples.count == 50)
    }

    @Test func `lists every scope`() throws {
        var incident = try found(1...200)
        let stock = Scope("stock@site/s1")!
        incident.add(try RecordKey("soup"), in: stock, at: incident.examples[0].dot)
        let all = try #require(Incident.merged([found(300...400, at: 2), incident]))
        #expect(all.examples.count == 50 && all.examples.contains { $0.scope == stock })
    }

    @Test func `is reopened by new damage only`() throws {
        var stored = try found(1...100)
        stored.acknowledgedAt = 2
        #expect(try found(90...100, at: 3).updating(stored) == nil)
        #expect(try Incident.merged([found(90...100, at: 3), stored])?.acknowledgedAt == 2)
        let reopened = try #require(try found([101], at: 3).updating(stored))
        #expect(reopened.acknowledgedAt == nil && reopened.count == 101)
        #expect(reopened.examples.first?.dot.sequence == 101)
        #expect(Incident.merged([stored, reopened])?.acknowledgedAt == nil)
    }

    @Test func `reopens even after its record count has reached its limit`() throws {
        // The odd numbers form 1,100 separate ranges, but an incident tracks at most 1,024.
        var stored = try found(stride(from: 1, to: 2200, by: 2))
        stored.acknowledgedAt = 2
        let reopened = try #require(try found([9000], at: 3).updating(stored))
        #expect(reopened.acknowledgedAt == nil && !reopened.isCountComplete)
        #expect(try Findings(stored: reopened.encoded, now: 3).sorted == [reopened])
    }

    @Test func `expires thirty days after its acknowledgement`() throws {
        let day: UInt64 = 86_400_000
        var stored = try found(1...5)
        #expect(!stored.hasExpired(at: 999 * day))
        stored.acknowledgedAt = day
        #expect([0, 31, 32].map { stored.hasExpired(at: $0 * day) } == [false, false, true])
        #expect(try found(1...5, at: 40 * day).updating(stored) == nil)
        #expect(try found([6], at: 40 * day).updating(stored)?.count == 1)
    }

    /// A clone is a second process with this server's key, and a sighting is a beacon or an
    /// announcement from it. `seconds` is the time between two sightings.
    @Test(arguments: [(1, true), (200, false)])
    func `reports a clone only if sightings are frequent`(seconds: Int, isClone: Bool) {
        var watch = CloneWatch()
        let verdicts: [Bool] = (1...10).map { turn in
            let now = Instant(nanoseconds: 0).advanced(by: .seconds(turn * seconds))
            return watch.seesClone(sightings: UInt64(turn), now: now)
        }
        // Six sightings within ten minutes report a clone, and the sixth has the index 5.
        #expect(verdicts.firstIndex(of: true) == (isClone ? 5 : nil))
    }
}
