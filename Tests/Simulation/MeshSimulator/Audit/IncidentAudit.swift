// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
internal import MeshStore

/// Checks that servers raise only those kinds of incident that the run's faults can cause.
///
/// An incident is a server's report of an anomaly, such as a rollback or a forked log.
struct IncidentAudit {
    private var justified: Set<Incident.Kind> = []

    mutating func record(_ action: Scenario.Action) {
        let rollback: Set<Incident.Kind> = [.rollback, .numberRepeated, .floorBreached]
        switch action {
        case .copy: justified.formUnion(Incident.Kind.allCases)
        // A server cannot detect a restored snapshot if its clock goes back too (`rewind`), or if
        // the snapshot is under two seconds old (`revert`), so either may fork its log.
        case .rewind, .revert, .lie: justified.formUnion(rollback.union([.fork, .discarded]))
        case .restore, .copyBack, .rot, .disk(_, .lying): justified.formUnion(rollback)
        case .revoke, .rotate(_, excluding: .some):
            justified.formUnion([.discarded, .floorBreached])
        // A central server has no seeds here, so on an empty disk it counts as the mesh's first.
        case .wipe(let name) where name.hasPrefix("centre"): justified.formUnion(rollback)
        case .wipe, .replace, .release: justified.insert(.floorBreached)
        default: break
        }
    }

    static func published(at node: SimulatedNode) throws -> [Incident] {
        guard let store = node.store else { return [] }
        return try IncidentLog(store.reader).sites().flatMap(IncidentLog(store.reader).all)
    }

    func check(at nodes: [SimulatedNode]) throws -> String? {
        for node in nodes {
            let pending: [Incident] =
                node.store.map { IncidentLog($0.reader).findings.sorted } ?? []
            for incident in try Self.published(at: node) + pending
            where !justified.contains(incident.kind) {
                return "\(node.name) has the incident \(incident.id), which no fault explains"
            }
        }
        return nil
    }
}
