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
        store: inout some ContentStore, counters: inout Counters<ContentEvent>
    ) -> ContentMessage.Response {
        guard mayRead(manifest, peer) else {
            counters.add(.requestRefused)
            return .lack
        }
        switch request {
        case .manifest(let offset):
            let bytes: [UInt8] = store.manifestBytes(manifest) ?? []
            let part = bytes.dropFirst(offset).prefix(ContentMessage.responseBytesMax)
            return part.isEmpty ? .lack : .bytes(Array(part))
        case .chunks(let ranges, let base):
            guard let bytes = store.concatenate(ranges.joined(), of: manifest) else {
                counters.add(.chunkLacking)
                return .lack
            }
            guard let base, mayRead(base.manifest, peer),
                let old = store.concatenate(base.chunks.joined(), of: base.manifest)
            else { return .bytes(bytes) }
            let patch = Patch(from: old, to: bytes)
            // Allow 16 bytes for the encoding of each step.
            let isSmaller: Bool = patch.newByteCount + 16 * patch.steps.count < bytes.count
            return isSmaller ? .patch(patch) : .bytes(bytes)
        }
    }

    private func mayRead(_ manifest: Digest, _ peer: Certificate) -> Bool {
        guard let release = releases[manifest] else { return false }
        return peer.allows(.read, SignedRelease.scope(for: release.audience))
    }
}

extension ContentStore {
    /// Reads chunks; returns nil if one is missing, or if they do not fit into one response.
    mutating func concatenate(_ chunks: some Sequence<Int>, of manifest: Digest) -> [UInt8]? {
        guard let layout = layout(manifest) else { return nil }
        var bytes: [UInt8] = []
        for index in chunks {
            guard layout.chunks.indices.contains(index),
                bytes.count + Int(layout.chunks[index].byteCount)
                    <= ContentMessage.responseBytesMax,
                let chunk = read(manifest, index)
            else { return nil }
            bytes += chunk
        }
        return bytes
    }
}
