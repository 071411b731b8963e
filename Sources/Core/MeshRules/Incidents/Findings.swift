// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// The incidents (reports of damaged data for the operator) that a server has yet to publish.
package struct Findings: Sendable {
    /// A transaction saves its findings under this key, so that a crash loses none.
    package static let metadataKey: String = "incidents"
    private static let countersMax: Int = 10_000

    /// The incidents by their keys. There is at most one for each kind and known server.
    package var incidents: [String: Incident] = [:]
    /// Counters that fell below zero. They are not incidents yet, as an addition may be in transit.
    package var negativeCounters: Set<KeyName> = []

    package init() {}

    /// Loads the unexpired incidents. The stored value is never cleared, because publishing an
    /// incident again is harmless.
    package init(stored: [UInt8], now: UInt64) throws(WireError) {
        var reader = WireReader(stored)
        while reader.left > 0 {
            let incident = try Incident(from: &reader)
            if now - min(now, incident.detectedAt) < Incident.retentionMilliseconds {
                add(incident)
            }
        }
    }

    package var sorted: [Incident] { incidents.sorted { $0.key < $1.key }.map(\.value) }

    package mutating func add(_ incident: Incident) {
        if let new = incident.updating(incidents[incident.key]) { incidents[new.key] = new }
    }

    package mutating func add(_ other: Findings) {
        for incident in other.incidents.values { add(incident) }
        if negativeCounters.count < Self.countersMax {
            negativeCounters.formUnion(other.negativeCounters)
        }
    }

    subscript(kind: Incident.Kind, of server: NodeID) -> Incident {
        get { incidents[Incident(kind, of: server).key] ?? Incident(kind, of: server) }
        set { incidents[newValue.key] = newValue }
    }
}

extension Workspace {
    /// Adds a record to the incident of its author. Reporting it again changes nothing.
    mutating func report(
        _ kind: Incident.Kind, _ key: RecordKey, in scope: Scope, at dot: Dot,
        number: SerialNumber? = nil
    ) {
        findings[kind, of: dot.author.node].add(key, in: scope, at: dot, number: number)
    }
}
