// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Gives a scope a new *revision* when a record may have become live behind its log's frontier.
///
/// A barrier remembers how far a replica covers each log, which holds only within one revision.
package struct ScopeRevisions: Sendable {
    /// The last such place in each scope.
    private var places: [Scope: Dot] = [:]

    /// The name of the metadata that holds a scope's revision.
    package static func name(of scope: Scope) -> String { "revision \(scope)" }

    mutating func add(_ change: StoreChange) {
        switch change {
        case .revive(let log, let sequence), .truncateLog(let log, let sequence),
            .repairHash(let log, let sequence, _):
            add(log, at: sequence)
        case .markRepaired(let log, let range): add(log, at: range.upperBound)
        case .removeLog(let log): add(log, at: 0)
        default: break
        }
    }

    mutating func add(_ log: LogName, at sequence: UInt64) {
        places[log.scope] = Dot(author: log.author, sequence: sequence)
    }

    /// The time and the place make each revision differ from the earlier ones.
    func changes(at wallMilliseconds: UInt64) -> [StoreChange] {
        places.sorted { $0.key < $1.key }.map { scope, place in
            var writer = WireWriter()
            writer.u64(wallMilliseconds)
            writer.author(place.author)
            writer.u64(place.sequence)
            return .setMetadata(Self.name(of: scope), writer.bytes)
        }
    }
}
