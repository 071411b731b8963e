// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer

/// A record's metadata, for a response whose body is the value or the file itself.
enum RecordHeaders {
    static let descriptions: [String: String] = [
        "ETag": "The entity tag, for If-Match.",
        "Mesh-Siblings": "The number of other concurrent versions of the key.",
        "Mesh-Author": "The server that wrote it.",
        "Mesh-Writer": "The name of the token that wrote it, if any.",
        "Mesh-Expires": "When the key expires by its writer's clock, in RFC 3339.",
        "Mesh-Numbers": "The receipt numbers of a log entry, as a JSON array of `ReceiptNumber`.",
    ]

    static func fields(of record: MeshRecord, tag: String) throws -> Fields {
        var fields: Fields = [
            .eTag: "\"\(tag)\"", .siblings: "\(record.siblings)",
            .author: record.dot?.author.node.description ?? "", .cacheControl: "no-cache",
        ]
        if let name = record.writer { fields[.writer] = name }
        if let time = record.expires { fields[.expires] = time }
        if !record.numbers.isEmpty {
            fields[.numbers] = String(decoding: try MeshJSON.encode(record.numbers), as: UTF8.self)
        }
        return fields
    }
}
