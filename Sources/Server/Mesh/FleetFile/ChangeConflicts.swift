// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import MeshTrust

/// Names the policies and fleet settings that operators have changed in ignorance of each other.
struct ChangeConflicts: Sendable {
    private var namespaces: [String] = []
    private var settings: [String] = []
    private var changeCount: Int = 0

    var subjects: [String] { namespaces.map { "namespace \($0)" } + settings }

    mutating func update(from store: StoreReader) {
        // Every server holds the same conflicts, and only the centre's operator can settle them.
        guard store.identity.certificate.ticket.isCentral else { return }
        namespaces = store.purging.contestedNamespaces
        let fleet: FleetState = store.fleetConfig.state
        guard fleet.changes.count != changeCount else { return }
        changeCount = fleet.changes.count
        settings = fleet.contested.map(\.description).sorted()
    }
}
