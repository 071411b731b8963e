// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshTrust

/// The mesh that a fleet file is compared with: its key directory, and its centre if it has one.
final class ManagedMesh {
    /// The kinds of things in a fleet file. Each may depend on those before it.
    static var sections: [any FleetSection.Type] {
        [ServerSection.self, ChannelSection.self, TokenSection.self, CertificateSection.self]
    }

    let keys: KeyDirectory
    /// A central server; nil before the first one runs.
    let client: NodeClient?
    /// The directory that receives the folders `tickets` and `tokens`.
    let out: String
    /// The servers that have joined.
    let servers: [FleetOverview.Server]
    /// The signed changes, including those of the steps that have run.
    private(set) var state: FleetState

    init(keys: KeyDirectory, client: NodeClient?, out: String, overview: FleetOverview?) {
        self.keys = keys
        self.client = client
        self.out = out
        servers = overview?.servers ?? []
        state = overview?.state ?? FleetState()
    }
}
