// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The bytes of a `Record`. Its leading fields are read in place, without decoding the rest.
package struct EncodedRecord: Sendable {
    /// The key follows the kind, the timestamp and the key's length.
    private static let keyStart: Int = 11

    package let bytes: [UInt8]
    package let kind: Record.Kind
    package let stamp: HybridTime
    private let keyEnd: Int

    /// Returns nil unless the bytes begin as a record does.
    package init?(_ bytes: [UInt8]) {
        var reader = WireReader(bytes)
        guard let kind = try? Record.Kind(rawValue: reader.u8()), let time = try? reader.u64(),
            let keyCount = try? Int(reader.u16()), keyCount <= reader.left
        else { return nil }
        self.bytes = bytes
        self.kind = kind
        stamp = HybridTime(time)
        keyEnd = Self.keyStart + keyCount
    }

    package var key: [UInt8] { Array(bytes[Self.keyStart..<keyEnd]) }

    package func hasKey(_ other: UnsafeRawBufferPointer) -> Bool { compareKey(to: other) == 0 }

    package func hasKey(of other: EncodedRecord) -> Bool { other.withKey { hasKey($0) } }

    package func keyStarts(with prefix: [UInt8]) -> Bool { withKey { $0.starts(with: prefix) } }

    /// The result is negative if the key sorts first, and zero if both are equal.
    package func compareKey(to other: [UInt8]) -> Int {
        other.withUnsafeBytes { compareKey(to: $0) }
    }

    private func compareKey(to other: UnsafeRawBufferPointer) -> Int {
        withKey { key in
            for index in 0..<min(key.count, other.count) where key[index] != other[index] {
                return Int(key[index]) - Int(other[index])
            }
            return key.count - other.count
        }
    }

    private func withKey<T>(_ body: (UnsafeRawBufferPointer) -> T) -> T {
        bytes.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[Self.keyStart..<keyEnd])) }
    }
}
