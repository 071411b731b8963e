// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Offers and serves releases (published sets of files) to the peers that may read them. A release
/// is identified by the hash of its manifest, and is served even while it is still downloading.
struct ContentSeeder {
    private var releases: [Digest: (audience: Audience, isComplete: Bool)] = [:]

    var manifests: [Digest] { releases.keys.sorted() }

    func isComplete(_ manifest: Digest) -> Bool { releases[manifest]?.isComplete == true }

    mutating func add(_ manifest: Digest, audience: Audience, isComplete: Bool) {
        releases[manifest] = (audience, isComplete)
    }

    mutating func remove(_ manifest: Digest) { releases[manifest] = nil }

    /// - Parameter chunks: What to offer if the release is incomplete.
    func offers(of manifest: Digest, chunks: [Range<Int>], to peer: Certificate) -> [ContentMessage]
    {
        guard mayRead(manifest, peer) else { return [] }
        if isComplete(manifest) { return [.offer(manifest, .complete)] }
        return stride(from: 0, to: chunks.count, by: ContentMessage.rangesMax).map {
            .offer(manifest, .parts(Array(chunks[$0...].prefix(ContentMessage.rangesMax))))
        }
    }

    func response(
        to request: ContentMessage.Request, of manifest: Digest, from peer: Certificate,
        store: some ContentSource, counters: inout Counters<ContentEvent>
    ) -> ContentMessage.Response {
        guard mayRead(manifest, peer) else {
            counters.add(.requestRefused)
            return .lack
        }
        let limit: Int = ContentMessage.responseBytesMax
        switch request {
        case .manifest(let offset):
            let part: [UInt8] = store.manifestPart(of: manifest, from: offset, limit: limit) ?? []
            return part.isEmpty ? .lack : .bytes(part)
        case .chunks(let ranges, _):
            guard let bytes = store.concatenate(ranges, of: manifest, limit: limit) else {
                counters.add(.chunkLacking)
                return .lack
            }
            return .bytes(bytes)
        }
    }

    /// Even the size of a patch reveals something about its base, so both releases are checked.
    func mayRead(_ delta: Delta, _ peer: Certificate) -> Bool {
        mayRead(delta.manifest, peer) && mayRead(delta.base, peer)
    }

    private func mayRead(_ manifest: Digest, _ peer: Certificate) -> Bool {
        guard let release = releases[manifest] else { return false }
        return peer.allows(.read, SignedRelease.scope(for: release.audience))
    }
}
