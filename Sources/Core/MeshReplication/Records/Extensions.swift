// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Tagged fields at the end of a header or record, with which later releases extend the format.
///
/// A tag below 128 is critical: it affects validity, so a server that does not know it must wait
/// for an upgrade. Other tags may be ignored, but are stored and forwarded unchanged. The format
/// articles list the assigned tags.
package struct Extensions: Hashable, Sendable {
    package static let countMax = 16
    package static let fieldBytesMax = 1024

    package struct Field: Hashable, Sendable {
        package let tag: UInt8
        package let bytes: [UInt8]

        package init(tag: UInt8, bytes: [UInt8]) {
            self.tag = tag
            self.bytes = bytes
        }
    }

    package let fields: [Field]

    package static let none = Extensions([])

    /// - Parameter fields: Must be sorted by tag.
    package init(_ fields: [Field]) { self.fields = fields }

    package subscript(tag: UInt8) -> [UInt8]? { fields.first { $0.tag == tag }?.bytes }

    package func setting(_ field: Field) -> Extensions {
        Extensions((fields.filter { $0.tag != field.tag } + [field]).sorted { $0.tag < $1.tag })
    }

    package func removing(_ tags: UInt8...) -> Extensions {
        guard fields.contains(where: { tags.contains($0.tag) }) else { return self }
        return Extensions(fields.filter { !tags.contains($0.tag) })
    }

    package var firstCriticalTag: UInt8? { fields.first.flatMap { $0.tag < 128 ? $0.tag : nil } }

    func encode(to writer: inout WireWriter) {
        writer.u8(UInt8(fields.count))
        for field in fields {
            writer.u8(field.tag)
            writer.medium(field.bytes)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        let count = Int(try reader.u8())
        guard count <= Self.countMax else {
            throw .tooLong("extensions", count, limit: Self.countMax)
        }
        var fields: [Field] = []
        for _ in 0..<count {
            let field = Field(
                tag: try reader.u8(),
                bytes: try reader.medium("extension", limit: Self.fieldBytesMax))
            if let last = fields.last, last.tag >= field.tag { throw .unordered("extensions") }
            fields.append(field)
        }
        self.fields = fields
    }
}
