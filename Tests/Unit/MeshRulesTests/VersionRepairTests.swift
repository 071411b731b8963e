// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import Testing

@testable import MeshRules

/// A client that retries a request can make several servers apply it. Each resulting record is an
/// *attempt*, and a late one could override a newer value. The author of the newer value therefore
/// writes it again (a *reassertion*), so that it supersedes the attempt.
///
/// A dot identifies a record by its server and sequence number.
@Suite struct `A rewritten value whose original record is gone` {
    private func dot(_ node: UInt8, _ sequence: UInt64) throws -> Dot {
        let id = try #require(NodeID([UInt8](repeating: node, count: 32)))
        return Dot(author: Author(node: id, generation: WriterGeneration(1)), sequence: sequence)
    }

    private func version(
        at dot: Dot, stamp: UInt64, seen: [Dot], _ field: Extensions.Field
    ) throws -> RecordVersion {
        let record = Record(
            kind: .put, stamp: HybridTime(stamp), key: try RecordKey("k"), context: Context(seen),
            contentType: "", body: [], extensions: Extensions([field]))
        return RecordVersion(dot: dot, id: .zero, record: record, merge: .register)
    }

    @Test func `is rewritten again when another attempt of an older request arrives`() throws {
        // Servers 1 and 2 applied the same request, at times 10 and 20. Server 3 saw the second
        // attempt, wrote a newer value at time 30, and has reasserted it once (depth 1). Now the
        // first attempt arrives, and must be overruled too.
        let (firstAttempt, secondAttempt, newerWrite) = (
            try dot(1, 1), try dot(2, 1), try dot(3, 2)
        )
        let fingerprint = RequestFingerprint(bits: 7)
        let reassertion = Reassertion(
            of: .init(dot: newerWrite, firstStamp: HybridTime(30)), depth: 1,
            superseding: [.init(dot: secondAttempt, firstStamp: HybridTime(20))])
        let newerValue = try version(
            at: try dot(3, 9), stamp: 30, seen: [secondAttempt, newerWrite], reassertion.field)
        let lateAttempt = try version(at: firstAttempt, stamp: 10, seen: [], fingerprint.field)
        // A write that has seen either attempt is known to be newer than the request.
        let attempts = RequestAttempts(
            fingerprint: fingerprint, firstStamp: HybridTime(10),
            startDots: [firstAttempt, secondAttempt])
        // The original record, `newerWrite`, is no longer stored. Only its reassertion is.
        let repair = VersionRepair(
            versions: [
                VersionWithAttempts(newerValue, isLive: true, attempts: nil),
                VersionWithAttempts(lateAttempt, isLive: true, attempts: attempts),
            ], generations: ScopeGenerations(), node: newerWrite.author.node, nowMilliseconds: 0)
        // One new reassertion replaces both the previous reassertion and the late attempt.
        #expect(repair.corrections.map(\.supersedes) == [[newerValue.dot, firstAttempt]])
    }
}
