// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The work of a request that depends on stored data, and so does not show in the request's size.
package struct WriteCost: Hashable, Sendable {
    package static let recordsReadMax: Int = 65_536
    package static let mergedBytesMax: Int = 4 << 20
    static let tooManyRecords: WriteRefusal = .limit(
        "the batch's keys hold more than \(recordsReadMax) stored records, one for each field; split the batch"
    )
    private static let bytesPerRecord: Int = 4096

    /// The `weight` of the keys' live versions.
    package internal(set) var recordsRead: Int = 0
    /// The bytes of the nested objects that were parsed, both stored and in patches.
    package internal(set) var mergedBytes: Int = 0
    /// The records to write, beyond one for each write.
    package internal(set) var extraRecords: Int = 0
    /// The bytes of values to write, beyond those that each write brought.
    package internal(set) var extraBytes: Int = 0
    /// What `PatchResult.Validator` has used of the request's budget for schemas.
    var validationSteps: Int = 0

    /// The cost if nothing is written.
    package var ofPlanning: WriteCost {
        WriteCost(recordsRead: recordsRead, mergedBytes: mergedBytes)
    }

    /// Leaves out a counter's records, whose number follows the servers and not a client's writes.
    static func weight(of versions: [RecordVersion]) -> Int {
        versions.reduce(0) { (sum: Int, version: RecordVersion) -> Int in
            version.merge == .counter ? sum : sum + 1 + version.record.body.count / bytesPerRecord
        }
    }

    mutating func add(_ contents: [RecordContent], of write: Write) {
        let byteCount: Int = contents.reduce(0) { $0 + $1.body.count }
        extraRecords += max(0, contents.count - 1)
        extraBytes += max(0, byteCount - write.body.count)
    }

    func checkLimitsOfBatch() throws(WriteRefusal) {
        guard recordsRead <= Self.recordsReadMax else { throw Self.tooManyRecords }
        guard mergedBytes <= Self.mergedBytesMax else {
            throw .limit(
                "the batch's patches merge more than \(Self.mergedBytesMax) bytes of nested objects; split the batch"
            )
        }
    }
}
