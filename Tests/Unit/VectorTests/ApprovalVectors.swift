// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust

/// Generates the test vectors for certificates that need an operator's approval: with a valid
/// approval, without one and with invalid ones. An approval is a signature by the enrolment key
/// that is appended to the certificate.
enum ApprovalVectors {
    static func write(_ mesh: TestMesh) throws {
        func write(_ name: String, _ expect: String, _ bytes: [UInt8], _ text: String) throws {
            try Vector(
                name: "certificate-\(name).txt", format: "certificate", expect: expect, bytes: bytes
            ).write(text)
        }
        let copy = TestMesh.copy(of: mesh)
        let id = mesh.root.meshID
        let (pending, other) = (
            copy.identity("kiosk", needsApproval: true).certificate,
            copy.identity("kiosk", needsApproval: true).certificate
        )
        let approved = pending.approved(by: mesh.enrol, in: id)
        let approval = Array(approved.encoded.dropFirst(pending.encoded.count))
        try write(
            "approved-ok", "ok", approved.encoded, "A certificate with its required approval.")
        try write(
            "not-approved", "refused \(TrustError.notApproved)", pending.encoded,
            "A certificate that lacks its required approval.")
        let bad = "refused \(TrustError.badSignature("approval"))"
        try write(
            "approval-of-another", bad, other.encoded + approval,
            "A certificate with the approval of a different certificate.")
        let plain = copy.identity("till").certificate
        try write(
            "approval-unasked", bad, plain.encoded + approval,
            "An approval on a certificate that requires none.")
        try write(
            "approval-unknown-key", "refused \(TrustError.unknownEnrolKey)",
            pending.approved(by: TestMesh.key(90, 2), in: id).encoded,
            "An approval signed by a key that is not in the root document.")
        var changed = approved.encoded
        changed[changed.count - 1] ^= 1
        try write("approval-changed", bad, changed, "An approval with a flipped signature bit.")
    }
}
