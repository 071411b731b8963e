// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Checks the hash that ends a sealed backup, which needs no key.
package struct TrailingChecksum {
    private static let byteCount: Int = 32

    private let hash: RunningHash = RunningHash()
    private var tail: [UInt8] = []

    package init(after preamble: [UInt8]) { hash.update(preamble[...]) }

    /// Returns the input, but holds back what may be the checksum.
    package mutating func strip(_ bytes: [UInt8]) -> [UInt8] {
        var body: [UInt8] = tail + bytes
        tail = Array(body.suffix(Self.byteCount))
        body.removeLast(tail.count)
        hash.update(body[...])
        return body
    }

    /// Call once, at the end of the input.
    package func finish() throws(BackupError) {
        guard hash.finish().bytes.array == tail else {
            throw .corrupt("it is truncated, or its checksum does not match")
        }
    }
}
