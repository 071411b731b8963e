// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import MeshTrust
import Testing

/// Generates valid and invalid test vectors for erasures and their receipts. An erasure is an
/// operator's signed order to remove all versions of some keys, and a receipt is a server's result.
enum ErasureVectors {
    static func write(_ mesh: TestMesh, _ author: Author) throws {
        let (scope, id) = (try #require(Scope("orders@site/s1")), mesh.root.meshID)
        let targets = [
            Erasure.Target(key: try RecordKey("c-1042"), in: scope, mesh: id),
            Erasure.Target(prefix: Array("c-1042/".utf8)[...], in: scope, mesh: id),
        ]
        func signed(by key: SigningKey) throws -> Erasure {
            try Erasure(
                of: targets, in: scope, before: 1_700_000_000_000,
                cutoffs: Context([Dot(author: author, sequence: 41)]), key: key, mesh: id)
        }
        let erasure = try signed(by: mesh.enrol)
        try `The vectors`().writeValid(
            "erasure", erasure.encoded,
            "Erases key c-1042 and prefix c-1042/, with one log cutoff.")
        func writeInvalid(_ format: String, _ fault: String, _ bytes: [UInt8], _ text: String)
            throws
        {
            try RecordVectors.writeRefused(format, fault, bytes, text)
        }
        try writeInvalid(
            "erasure", "unknown-key", signed(by: mesh.revoke).encoded, "Signed by the revoke key.")
        for (fault, name, text) in [
            ("bad-signature", "others", "The namespace was altered after signing."),
            ("built-in", "_order", "A built-in namespace."),
        ] {
            let bytes = RecordVectors.replacing(
                erasure.encoded, Array("orders".utf8), Array(name.utf8))
            try writeInvalid("erasure", fault, bytes, text)
        }
        // A receipt has its outcome in byte 1, and the number of listed IDs (up to 16) in byte 34.
        let older = (1...17).map { Hex.encode([UInt8](repeating: $0, count: 16)) }
        let receipt = ErasureReceipt(.scrubbed, for: [erasure.id] + older).encoded
        try `The vectors`().writeValid(
            "erasure-receipt", receipt, "A receipt for 18 erasures that lists 16 of their IDs.")
        try writeInvalid(
            "erasure-receipt", "outcome", [1, 4] + receipt.dropFirst(2), "An unknown outcome.")
        try writeInvalid(
            "erasure-receipt", "count", receipt.prefix(34) + [17],
            "17 listed IDs; the limit is 16.")
    }
}
