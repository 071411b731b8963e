// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Damage to data that an administrator has to look at.
package struct Incident: Hashable, Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        case rollback
        case fork
        case clone
        case floorBreached = "floor_breached"
        case numberRepeated = "number_repeated"
        case discarded
    }

    package let kind: Kind
    /// The server whose writes are affected.
    package let server: NodeID

    package init(_ kind: Kind, of server: NodeID) {
        self.kind = kind
        self.server = server
    }

    /// Every server derives the same ID for the same damage.
    package var id: String { "\(kind.rawValue)-\(server.description.prefix(8))" }
}

extension Workspace {
    /// Adds a record to the incident of its author. Reporting it again changes nothing.
    mutating func report(_ kind: Incident.Kind, _ key: RecordKey, in scope: Scope, at dot: Dot) {
        let incident = Incident(kind, of: dot.author.node)
        incidents[incident.id] = incident
    }
}
