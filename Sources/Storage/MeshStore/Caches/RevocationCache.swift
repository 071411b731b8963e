// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Holds verified revocations up to a total encoded size.
///
/// A full cache keeps what it has. Its readers scan all revocations, so eviction would make every
/// lookup miss.
struct RevocationCache {
    private var entries: [Digest: Revocation] = [:]
    private var freeBytes: Int

    init(byteLimit: Int = 16 << 20) { freeBytes = byteLimit }

    subscript(hash: Digest) -> Revocation? { entries[hash] }

    mutating func insert(_ revocation: Revocation, hash: Digest) {
        guard entries[hash] == nil, revocation.encoded.count <= freeBytes else { return }
        entries[hash] = revocation
        freeBytes -= revocation.encoded.count
    }
}
