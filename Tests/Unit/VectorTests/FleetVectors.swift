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
        try writeSuccessors(of: seeds)
        let receipt = FleetReceipt(
            FleetState([addition, seeds]), site: "s1", keepsPreviousSeeds: true)
        try writeValid(
            "fleet-receipt", receipt.encoded,
            "Two changes applied; no new seed address reached yet.")
    }

    private func writeSuccessors(of seeds: FleetChange) throws {
        let id: MeshID = mesh.root.meshID
        let time: UInt64 = seeds.created + 1
        let claim = FleetChange(
            .seeds(["new.example:7374"]), replacing: [seeds], created: time, key: mesh.enrol,
            mesh: id)
        try writeValid(
            "fleet-change", named: "claim", claim.encoded,
            "Claims to replace fleet-change-seeds-ok.")
        let values = Declaration(
            topic: "settings", subject: .server(site: "s1", node: "a"),
            values: ["gateway.priority": "9", "mesh.metered": "true"])
        let declaration = FleetChange(
            .declaration(values), created: time, key: mesh.enrol, mesh: id)
        try writeValid(
            "fleet-change", named: "declaration", declaration.encoded, "The first settings of s1/a."
        )
        var ticket = try TicketFile(
            text: String(decoding: Vector(file: "ticket-ok.txt").bytes, as: UTF8.self))
        ticket.provisioning = Provisioning(changes: [declaration], tls: Array("PEM".utf8))
        try writeValid(
            "ticket", named: "provisioned", Array(ticket.text.utf8),
            "ticket-ok with fleet-change-declaration-ok and a placeholder for the TLS key.")
        let body: [UInt8] = [1] + declaration.document.body.dropFirst().dropLast()
        try Vector(
            name: "fleet-change-declaration-format.txt", format: "fleet-change",
            expect: "refused \(TrustError.malformed("fleet change", .invalid("setting")))",
            bytes: SignedDocument(body, .fleet, key: mesh.enrol, mesh: id).encoded
        ).write("A declaration in format 1.")
        let first = try PolicyDocument(verified: Vector(file: "policy-document-ok.txt").bytes)
        let policy = PolicyDocument(
            of: first.namespace, first.policy, replacing: [first], created: first.created + 1,
            key: mesh.enrol, mesh: id)
        try writeValid(
            "policy-document", named: "successor", policy.encoded, "Replaces policy-document-ok.")
        let merged: RootDocument = try mesh.rotated(enrol: [TestMesh.key(90, 1)])
            .merging(
                mesh.rotated(revoke: [TestMesh.key(90, 2)]), created: time, signers: mesh.roots)
        try writeValid(
            "root", named: "merged", merged.encoded,
            "Version 3 replays a rival version 2, and version 4 merges both.")
    }
}
