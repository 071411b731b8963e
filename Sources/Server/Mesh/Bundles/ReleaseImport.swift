// SPDX-License-Identifier: Apache-2.0

internal import MeshBundle
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshStore

/// Stores the releases of a bundle as a publisher's uploads. One that fails does not stop the rest.
struct ReleaseImport {
    private static let problemsMax: Int = 100

    private let content: ContentService
    /// The server that is blamed for a forged release or chunk.
    var sender: String = "admin"
    private var upload: (release: Release, missing: Set<Int>)?
    private(set) var completed: Int = 0
    private(set) var problems: [String] = []

    init(content: ContentService) { self.content = content }

    mutating func apply(_ part: BundlePart) async throws {
        do {
            if case .release(let signed, let manifest) = part {
                try await finish()
                try await begin(signed, manifest: manifest)
            } else if case .chunk(let index, let bytes) = part, let upload,
                upload.missing.contains(Int(index))
            {
                try await content.insert(
                    upload.release.manifest, [Int(index)..<Int(index) + 1], bytes: bytes,
                    from: sender)
            }
        } catch let error where error is MeshError || error is ReleaseError {
            if upload == nil { problems.append("a release was not stored: \(error)") }
            try await finish(cause: "\(error)")
        }
        guard problems.count < Self.problemsMax else { throw BundleError.refused(problems[0]) }
    }

    /// Ends the current upload.
    ///
    /// - Parameter cause: why it is incomplete, if it is.
    mutating func finish(
        cause: String =
            "it builds on files that are missing here; export a bundle here, import it at the other end, and export again there"
    ) async throws {
        guard let release = upload.take()?.release else { return }
        let isComplete: Bool = try await content.queue.run { worker in
            defer { worker.endUploads(through: release) }
            return worker.contentStore.isComplete(release.manifest)
        }
        if isComplete { return completed += 1 }
        problems.append(
            "release \(release.number) of '\(release.channel)' was not stored: \(cause)")
    }

    private mutating func begin(_ signed: [UInt8], manifest: [UInt8]) async throws {
        let queue: ContentQueue = content.queue
        let release: Release = try SignedRelease(decoding: signed, root: queue.store.identity.root)
            .release
        if try await queue.run({ $0.contentStore.isComplete(release.manifest) }) { return }
        upload = (release, [])
        // Its record came earlier in the bundle, and reaches the rollout through the change feed.
        try await queue.clock.waitBriefly {
            try await content.release(release.number, of: release.channel) != nil
        }
        guard try await content.release(release.number, of: release.channel) != nil else {
            return try await finish(cause: "its record is missing here")
        }
        let missing = try await content.beginPublication(signed, manifest: manifest, from: sender)
        upload = (release, Set(missing.joined()))
    }
}
