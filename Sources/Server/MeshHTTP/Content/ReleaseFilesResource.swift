// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshHTTPServer
internal import NIOHTTP1

/// `/v1/content/files`: the files of a release, or its difference from another, a page at a time.
struct ReleaseFilesResource {
    private struct View: Encodable {
        let v: Int = meshAPIVersion
        var added: Int = 0
        var removed: Int = 0
        var changed: Int = 0
        var matching: Int = 0
        var files: [Entry] = []
    }

    private struct Entry: Encodable {
        let path: String
        let bytes: UInt64?
        let baseBytes: UInt64?

        init(_ difference: FileDifference) {
            path = difference.path
            switch difference {
            case .added(let new): (baseBytes, bytes) = (nil, new.byteCount)
            case .removed(let old): (baseBytes, bytes) = (old.byteCount, nil)
            case .changed(let old, let new): (baseBytes, bytes) = (old.byteCount, new.byteCount)
            }
        }
    }

    private static let defaultLimit: Int = 100

    let content: ContentService

    func list(_ call: Call) async throws -> Response {
        let limit: Int = try call.limit() ?? Self.defaultLimit
        let offsetText: String = call.request.parameter("offset") ?? "0"
        guard let offset = Int(offsetText), offset >= 0 else {
            throw Problem(.badQuery, "offset must be a whole number from 0, not '\(offsetText)'")
        }
        let search: String = call.request.parameter("search")?.lowercased() ?? ""
        let new: [Manifest.File] = try await files(call.lastPathVariable, of: call.name)
        var old: [Manifest.File] = []
        if let base = call.request.parameter("base") { old = try await files(base, of: call.name) }

        var view = View()
        for difference in FileDifference.all(from: old, to: new) {
            switch difference {
            case .added: view.added += 1
            case .removed: view.removed += 1
            case .changed: view.changed += 1
            }
            guard search.isEmpty || difference.path.lowercased().contains(search) else { continue }
            if view.matching >= offset, view.files.count < limit {
                view.files.append(Entry(difference))
            }
            view.matching += 1
        }
        return try .json(view)
    }

    private func files(_ release: String, of channel: String) async throws -> [Manifest.File] {
        try await content.files(ReleaseResource.number(release), of: channel)
    }
}

extension ReleaseFilesResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/content/files/\(.channel)/\(ReleaseResource.releaseNumber)",
            summary: "List a release's files, or those that differ from another release.",
            permission: .readsContent, placement: .local,
            parameters: parameters,
            responses: [.ok(schema)],
            handler: .task { try await $0.releaseFiles.list($1) })
    ]

    private static let parameters: [Parameter] = [
        .query(
            "base", "The release to compare with. Without it, every file counts as added.",
            schema: ReleaseResource.releaseNumber.schema),
        .query("search", "Only paths that contain this text, in any case.", schema: .anyText),
        .query("offset", "The files to skip.", schema: .count("Default: 0.")),
        .query("limit", "The maximum number of files.", schema: .integer(in: 1...1000)),
    ]

    private static let entry: Schema = .object(
        required: ["path": .text("The path within the release.")],
        optional: [
            "bytes": .count("The size in this release. Absent if the file was removed."),
            "base_bytes": .count("The size in `base`. Absent if the file was added."),
        ])

    private static let schema: Schema = .versioned(required: [
        "added": .count("Files that only this release has."),
        "removed": .count("Files that only `base` has."),
        "changed": .count("Files whose content or executable bit differs."),
        "matching": .count("How many of all these match `search`."),
        "files": .list(entry, "One page of the matching files, by path."),
    ])
}
