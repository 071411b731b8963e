// SPDX-License-Identifier: Apache-2.0

/// A value in PostgreSQL's binary format, which for `text` is plain UTF-8.
package struct PQParameter: Sendable {
    let type: UInt32
    let bytes: [UInt8]?

    /// `type` is a type OID, or 0 to let the server infer it. Nil bytes mean NULL.
    package init(type: UInt32 = 0, bytes: [UInt8]?) {
        self.type = type
        self.bytes = bytes
    }

    /// Encodes a one-dimensional array whose elements have the given type.
    package static func array(_ elements: [[UInt8]?], of type: UInt32) -> [UInt8] {
        var bytes: [UInt8] = []
        func append(_ number: Int) { withUnsafeBytes(of: Int32(number).bigEndian) { bytes += $0 } }
        // Dimensions, whether NULL may occur, element type, length and lower bound.
        for number in [1, 1, Int(type), elements.count, 1] { append(number) }
        for element in elements {
            append(element?.count ?? -1)
            if let element { bytes += element }
        }
        return bytes
    }
}
