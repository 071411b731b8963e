// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import MeshTrust

extension `The vectors` {
    /// Generates the test vectors for an operator's signed changes to groups and seed addresses,
    /// and for the receipt with which a server reports that it has applied them.
    func writeFleetChanges() throws {
        func sign(_ setting: FleetChange.Setting, key: SigningKey) -> FleetChange {
            FleetChange(setting, created: 1_700_000_000_000, key: key, mesh: mesh.root.meshID)
        }
        let addition = sign(
            .membership(group: "north", site: "s1", isMember: true), key: mesh.enrol)
        let seeds = sign(.seeds(["centre.example:7374", "[2001:db8::1]:7374"]), key: mesh.enrol)
        try writeValid("fleet-change", addition.encoded, "Adds s1 to the group north.")
        try writeValid("fleet-change", named: "seeds", seeds.encoded, "Sets two seed addresses.")
        try Vector(
            name: "fleet-change-unknown-key.txt", format: "fleet-change",
            expect: "refused \(TrustError.unknownEnrolKey)",
            bytes: sign(addition.setting, key: mesh.revoke).encoded
        ).write("Signed by the revoke key.")
        let receipt = FleetReceipt(
            FleetState([addition, seeds]), site: "s1", keepsPreviousSeeds: true)
        try writeValid(
            "fleet-receipt", receipt.encoded,
            "Two changes applied; no new seed address reached yet.")
    }
}
