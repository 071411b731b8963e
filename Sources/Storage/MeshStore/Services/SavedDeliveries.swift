// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How far the centre has confirmed each log, so that a restart can count the undelivered records.
package struct SavedDeliveries: Sendable {
    /// Limits one call of `remove`, because each removal is a transaction that delays the start.
    private static let removalsMax: Int = 64

    let localState: any LocalStateStore

    package func save(_ positions: [LogName: UInt64]) throws {
        try localState.put(
            .delivered,
            positions.sorted { $0.key < $1.key }.map { log, position in
                var value = WireWriter()
                value.u64(position)
                return (Self.rowName(of: log), value.bytes)
            })
    }

    /// Deletes the confirmations of logs that no longer exist, a limited number at a time.
    package func remove(_ logs: Set<LogName>) throws {
        for log in logs.sorted().prefix(Self.removalsMax) {
            try localState.put(.delivered, Self.rowName(of: log), value: nil)
        }
    }

    private static func rowName(of log: LogName) -> [UInt8] {
        var name = WireWriter()
        name.scope(log.scope)
        name.author(log.author)
        return name.bytes
    }

    package func all() throws -> [LogName: UInt64] {
        var positions: [LogName: UInt64] = [:]
        for row in try localState.all(.delivered) {
            var (name, value) = (WireReader(row.name), WireReader(row.value))
            guard let scope = try? name.scope(), let author = try? name.author() else { continue }
            positions[LogName(scope: scope, author: author)] = try? value.u64()
        }
        return positions
    }
}
