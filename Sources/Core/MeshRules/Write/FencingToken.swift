// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// Keeps out the delayed writes of a client that has lost an external lock.
///
/// Each holder of the lock stores a higher number in a record, and sends that number with its
/// writes. A missing or lower stored number refuses nothing, because this server may be behind.
package struct FencingToken: Sendable {
    let record: KeyName
    private let number: UInt64

    package init(_ number: UInt64, in record: KeyName) {
        self.number = number
        self.record = record
    }

    func isSuperseded(in work: Workspace) -> Bool {
        work.liveVersions(record).contains {
            (UInt64(String(decoding: $0.record.body, as: UTF8.self)) ?? 0) > number
        }
    }
}
