// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import MeshTrust
import Testing

@Suite struct `The signal for separate pages` {
    private let signal: Bytes32 = RootDocument.safeDefaultsSignal

    @Test(arguments: [false, true])
    func `counts in the first version only and is never a key`(isNew: Bool) throws {
        let key: SigningKey = try TestMesh().roots[0]
        let keys: [Bytes32] = [key.publicKey.id]
        let first = RootDocument(
            name: "acme", created: 1, threshold: 1, roots: [key], enrol: keys,
            revoke: isNew ? keys + [signal] : keys)
        let rotated: RootDocument = try first.next(
            created: 2, threshold: 1, roots: keys, enrol: keys,
            revoke: isNew ? keys : keys + [signal], allowlist: Allowlist([]), signers: [key])
        for root in [first, rotated] {
            #expect(root.hasSafeDefaults == isNew)
            #expect(root.revokeKeys == keys)
        }
        #expect(!VerifyingKey(signal).isValid)
    }
}
