// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshBundle
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshRuntime

/// Adds to a bundle the files of the releases that its addressee is to serve and lacks.
struct ReleaseExport {
    let content: ContentService
    let addressee: BundleAddressee

    /// - Returns: the manifests that this server has, of those that the addressee may read.
    func write(to exporter: inout BundleExporter) async throws -> Set<Digest> {
        let overview: ContentOverview = try await content.overview()
        var stored: Set<Digest> = []
        for channel in overview.channels {
            let shared: [ChannelReport.Entry] = channel.releases.filter {
                $0.isStored && addressee.mayRead(SignedRelease.scope(for: $0.release.audience))
            }
            let manifests: [Digest] = shared.map(\.release.manifest)
            stored.formUnion(manifests)
            let base: Digest? = manifests.last(where: addressee.frontier.manifests.contains)
            for release in shared.reversed().filter(isOpen).map(\.release) {
                if !addressee.frontier.manifests.contains(release.manifest) {
                    try await write(release, base: base, to: &exporter)
                }
                if release.activateAt <= overview.localTime { break }
            }
        }
        return stored
    }

    private func isOpen(_ entry: ChannelReport.Entry) -> Bool {
        guard let site = addressee.site else { return true }
        guard let stage = entry.release.stage(of: site, groups: addressee.groups) else {
            return false
        }
        return stage == 0 || (entry.openedStages[stage] && !entry.isHalted)
    }

    /// Leaves out the chunks of `base`, which the addressee copies from its own disk.
    private func write(_ release: Release, base: Digest?, to exporter: inout BundleExporter)
        async throws
    {
        let unreadable = MeshError(
            .unknownContent, "cannot read release \(release.number) of '\(release.channel)'")
        guard let signed = try await content.release(release.number, of: release.channel),
            let layout = try await layout(of: release.manifest)
        else { throw unreadable }
        let held = Set(try await self.layout(of: base)?.chunks.map(\.id) ?? [])
        try exporter.write(.release(signed: signed.encoded, manifest: layout.manifest.encoded))
        for (index, chunk) in layout.chunks.enumerated() where !held.contains(chunk.id) {
            let bytes: [UInt8]? = try await content.queue.run {
                $0.contentStore.read(release.manifest, index)
            }
            guard let bytes else { throw unreadable }
            try exporter.write(.chunk(index: UInt32(index), bytes))
        }
    }

    private func layout(of manifest: Digest?) async throws -> Layout? {
        try await content.queue.run { manifest.flatMap($0.contentStore.layout) }
    }
}
