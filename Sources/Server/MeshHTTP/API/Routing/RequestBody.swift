// SPDX-License-Identifier: Apache-2.0

internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust

/// The body that a route takes.
struct RequestBody: Sendable {
    /// The schema of each media type. It only describes the body; the handler validates it.
    let content: [String: Schema]
    var limit: BodyLimit = .document

    static let ignored = RequestBody(content: [:])

    static func json(_ schema: Schema, limit: BodyLimit = .document) -> RequestBody {
        RequestBody(content: ["application/json": schema], limit: limit)
    }

    static func binary(limit: BodyLimit = .document) -> RequestBody {
        RequestBody(content: ["application/octet-stream": .anything], limit: limit)
    }
}

extension BodyLimit {
    /// The default, for signed documents and operators' requests. Clients rely on this size.
    static let document = Self(bytes: 573_448)
    /// The document that lists the mesh's trusted keys, with the signatures kept from retired keys.
    static let root = Self(bytes: RootDocument.bundleBytesMax)
    static let record = Self(bytes: Record.bodyBytesMax)
    /// JSON escapes and Base64 make a batch longer than its records.
    static let batch = Self(bytes: 4 * CommitHeader.recordBytesMax)
    /// One request that uploads a content release. It must fit in one client's memory quota.
    static let publication = Self(bytes: min(ReleaseResource.bodyBytesMax, APILimits.bodyBytes / 2))
}
