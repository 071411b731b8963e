// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
internal import MeshStore
import MeshTesting
import MeshTrust

/// Generates the test vectors for key rotation: a root document with a new enrol key, certificates
/// that it accepts and refuses, and changes of the mesh secret.
enum RotationVectors {
    /// The new enrol key. An enrol key signs the tickets with which servers join.
    private static let newEnrolKey = TestMesh.key(90, 1)

    /// The rotated root document, whose allowlist keeps the mesh's first ticket valid.
    static func second(_ mesh: TestMesh) throws -> RootDocument {
        let listed = TestMesh.copy(of: mesh).identity("till").certificate.ticket
        return try mesh.rotated(
            enrol: [newEnrolKey], allowlist: [Allowlist.entry(of: listed.body, for: .ticket)])
    }

    static func write(_ mesh: TestMesh, _ listed: Certificate) throws {
        let second = try second(mesh)
        func vector(_ format: String, _ name: String, _ expect: String, _ bytes: [UInt8])
            -> Vector
        {
            Vector(name: "\(format)-\(name).txt", format: format, expect: expect, bytes: bytes)
        }
        func refused(_ error: TrustError) -> String { "refused \(error)" }
        try vector("root", "second-ok", "ok", second.encoded).write(
            "Root versions 1 and 2; version 2 has a new enrol key and allowlists one ticket.")
        let tail = Array(second.encoded.dropFirst(mesh.root.encoded.count))
        try vector(
            "root", "second-of-another", refused(.notASuccessor),
            try TestMesh(seed: 7).root.encoded + tail
        ).write("Root version 2, appended to version 1 of a different mesh.")
        try vector(
            "root", "second-alone",
            refused(.malformed("root document", .invalid("extensions"))), tail
        ).write("Root version 2 without version 1.")
        try vector("root-carried", "ok", "ok", second.bundle).write(
            "A root document bundled with its allowlist, as it is sent and stored.")
        var writer = WireWriter()
        writer.long(second.encoded)
        writer.long([UInt8](repeating: 0, count: 32))
        try vector("root-carried", "other-list", refused(.wrongAllowlist), writer.bytes).write(
            "A bundle whose allowlist does not match the root document.")
        writer = WireWriter()
        writer.long(second.encoded)
        // An allowlist may have 524,288 entries of 32 bytes.
        writer.u32(524_289 * 32)
        let tooLong = WireError.tooLong(
            "list of retained signatures", 524_289 * 32, limit: 524_288 * 32)
        try vector(
            "root-carried", "long-list", refused(.malformed("root document", tooLong)), writer.bytes
        ).write("A bundle whose allowlist length exceeds the limit by one entry.")
        try vector("certificate-later", "listed-ok", "ok", listed.encoded).write(
            "A certificate from a retired enrol key, with its ticket on the allowlist.")
        let unlisted = TestMesh.copy(of: mesh)
        // Skip the first ticket, which is on the allowlist.
        _ = unlisted.identity("till")
        try vector(
            "certificate-later", "unlisted", refused(.retiredEnrolKey),
            unlisted.identity("thief").certificate.encoded
        ).write("A certificate from a retired enrol key, with its ticket not on the allowlist.")
        let change = SecretDocument(
            MeshSecret(epoch: 2, value: TestMesh.bytes(3, 3)), key: mesh.enrol,
            mesh: mesh.root.meshID)
        try vector("secret", "ok", "ok", change.encoded).write("The mesh secret for epoch 2.")
        var changed = change.encoded
        changed[changed.count - 1] ^= 1
        try vector("secret", "bad-signature", refused(.badSignature("mesh secret")), changed)
            .write("A secret document with a flipped bit in its signature.")
        let foreign = SecretDocument(change.secret, key: newEnrolKey, mesh: mesh.root.meshID)
        try vector("secret", "unknown-key", refused(.unknownEnrolKey), foreign.encoded).write(
            "A secret document signed by a key that is not in the root document.")
    }
}
