// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import Testing

/// Tests the simulator's checker for retention, which reports records that are removed too early,
/// kept too long or resurrected.
///
/// Server 0 writes one key, and server 1 is audited. A log entry must stay for 10 days after it has
/// reached the centre, and be gone 2 days later. A register's current value never expires.
@Suite("The retention oracle") struct RetentionOracleTests {
    private let cell = Oracle.Cell(scope: "shop", key: "a")
    private var oracle = RetentionOracle(period: 10, slack: 2)

    private mutating func write(_ kind: RetentionOracle.Kind, saw: [Int] = []) -> Int {
        oracle.write(kind, to: cell, saw: saw, at: 0, readers: [0, 1])
    }

    /// Returns the violation, if server 1 may not show these values on a day.
    private mutating func audit(day: Int, shows ids: [Int], isConverged: Bool = true) -> String? {
        oracle.today = day
        if isConverged { oracle.converge([0, 1]) }
        do { try oracle.check([cell: ids], at: 1, isConverged: isConverged) } catch {
            return error.description
        }
        return nil
    }

    @Test mutating func `counts an entry's period from its arrival at the centre`() {
        let id = write(.entry)
        // The entry reaches the centre on day 100, so it may go on day 110 and must by day 112.
        #expect(audit(day: 100, shows: [])?.hasPrefix("has lost") == true)
        oracle.noteArrivals { _ in [id] }
        #expect(audit(day: 109, shows: [])?.hasPrefix("has lost") == true)
        #expect(audit(day: 110, shows: []) == nil)
        #expect(audit(day: 111, shows: [id]) == nil)
        #expect(audit(day: 112, shows: [id])?.hasPrefix("still shows") == true)
        #expect(audit(day: 112, shows: []) == nil)
        #expect(audit(day: 113, shows: [id], isConverged: false)?.hasSuffix("had purged") == true)
    }

    @Test mutating func `counts the removals that faults postpone`() {
        let id = write(.entry)
        oracle.noteArrivals { _ in [id] }
        oracle.postponeDeadlines(days: 10)
        // A 10-day delay from day 0 still meets the deadline of day 12. From day 11 it does not.
        #expect(oracle.postponedCount == 0)
        oracle.today = 11
        oracle.postponeDeadlines(days: 10)
        #expect(oracle.postponedCount == 1)
    }

    @Test mutating func `requires a live value however old it is`() {
        let id = write(.value)
        #expect(audit(day: 9000, shows: [id]) == nil)
        #expect(audit(day: 9000, shows: [])?.hasPrefix("has lost") == true)
    }

    @Test mutating func `allows a replaced value as a sibling only while a server catches up`() {
        let old = write(.value)
        let new = write(.value, saw: [write(.value, saw: [old])])
        for _ in 0..<2 { #expect(audit(day: 1, shows: [old, new], isConverged: false) == nil) }
        // The old value is a violation after convergence, or once the server has dropped it.
        let catchingUp = oracle
        #expect(audit(day: 1, shows: [old, new])?.hasSuffix("was replaced") == true)
        oracle = catchingUp
        #expect(audit(day: 1, shows: [new], isConverged: false) == nil)
        #expect(
            audit(day: 1, shows: [old, new], isConverged: false)?.hasSuffix("was replaced") == true)
    }

    @Test mutating func `allows a deleted value only until a restored server has converged`() {
        let id = write(.value)
        #expect(audit(day: 1, shows: [id]) == nil)
        // Back up server 1 before the deletion, and restore it afterwards.
        let image = oracle.image(of: 1)
        _ = write(.deletion, saw: [id])
        #expect(audit(day: 2, shows: []) == nil)
        #expect(audit(day: 3, shows: [id], isConverged: false)?.hasSuffix("was replaced") == true)
        oracle.restore(image)
        #expect(audit(day: 4, shows: [id], isConverged: false) == nil)
        #expect(audit(day: 4, shows: [id])?.hasSuffix("was replaced") == true)
    }

    /// An archive is an external system's copy of the log entries, and a mirror its copy of the
    /// registers. Entries expire only on servers, but an erasure must reach the archive too.
    @Test mutating func `requires an archive to keep expired entries and drop erased ones`() throws
    {
        let id = write(.entry)
        oracle.noteArrivals { _ in [id] }
        let (expired, archive) = (oracle, [cell: [id]])
        try expired.check(archive: archive, mirror: [:], against: [:])
        #expect(throws: RetentionOracle.Violation.self) {
            try expired.check(archive: [:], mirror: [:], against: [:])
        }
        oracle.erase(cell, at: 0, readers: [0, 1])
        let erased = oracle
        try erased.check(archive: [:], mirror: [:], against: [:])
        #expect(throws: RetentionOracle.Violation.self) {
            try erased.check(archive: archive, mirror: [:], against: [:])
        }
    }
}
