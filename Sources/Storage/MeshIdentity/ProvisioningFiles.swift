// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshTrust

/// The files in which a data directory keeps the `Provisioning` of its ticket.
struct ProvisioningFiles {
    let folder: String

    var tls: String { folder + "/ticket-tls.pem" }
    private var list: String { folder + "/provisioning" }

    func write(_ provisioning: Provisioning?) throws {
        guard let provisioning else { return }
        if !provisioning.tls.isEmpty {
            try DataDirectory.write(provisioning.tls, to: tls, mode: 0o600)
        }
        try DataDirectory.write(
            Provisioning(changes: provisioning.changes, tls: []).encoded, to: list, mode: 0o600)
    }

    func changes(under root: () throws -> RootDocument) throws -> [FleetChange] {
        guard access(list, F_OK) == 0 else { return [] }
        return try Provisioning(decoding: DataDirectory.read(list), root: root()).changes
    }
}
