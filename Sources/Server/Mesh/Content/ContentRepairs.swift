// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshStore

/// Tracks the repair of each release with corrupt files: when to retry, and why it has stalled.
struct ContentRepairs {
    private static let retryDelay = Duration.seconds(60)

    private let contentStore: DiskContentStore
    private let logger: Logger
    private var running: [Digest: (meter: DownloadMeter, retryAt: Instant)] = [:]

    init(contentStore: DiskContentStore, logger: Logger) {
        self.contentStore = contentStore
        self.logger = logger
    }

    /// The manifests of the corrupt releases whose repair has not been tried recently.
    mutating func due(at now: Instant) -> [Digest] {
        let damaged = contentStore.damagedTrees
        running = running.filter { damaged.contains($0.key) }
        return damaged.filter { (running[$0]?.retryAt ?? now) <= now }
    }

    /// Starts a repair, and at once restores what can be restored without a download.
    ///
    /// - Returns: whether this is new damage, and not another attempt.
    mutating func begin(_ manifest: Digest, suspects: Set<Int>, at now: Instant) -> Bool {
        guard let count = TreeRepair(manifest, on: contentStore)?.run(suspects: suspects), count > 0
        else {
            if !suspects.isEmpty {
                logger.log(
                    .contentChanged,
                    "A read of a content file failed its check, but the file is now intact")
            }
            return false
        }
        let known = running[manifest]
        running[manifest] = (
            known?.meter ?? DownloadMeter(manifest), now.advanced(by: Self.retryDelay)
        )
        guard known == nil || !suspects.isEmpty else { return false }
        let channel = contentStore.layout(manifest)?.manifest.channel ?? ""
        logger.log(
            .contentChanged, "Found missing or modified content files; repairing them",
            metadata: [
                "content.channel": "\(channel)", "content.files": "\(count)",
                "content.chunks": "\(contentStore.damaged(manifest).count)",
            ])
        return true
    }

    /// Records on disk what is still damaged, for the next process.
    func saveRemainingDamage(_ manifest: Digest) {
        do throws(StoreError) { try TreeRepair(manifest, on: contentStore)?.save() } catch {
            logger.log(
                .contentChanged, "Could not record which content files are damaged", error: error)
        }
    }

    mutating func damage(
        _ manifest: Digest, _ exchange: ContentExchange, at now: Instant
    ) -> ContentDamage? {
        guard let files = TreeRepair(manifest, on: contentStore)?.damagedFileCount, files > 0 else {
            running[manifest] = nil
            return nil
        }
        guard let bytes = exchange.progress(manifest)?.bytes else {
            let stall = running[manifest].map { _ in "could not write the files; check the disk" }
            return ContentDamage(files: files, stall: stall)
        }
        running[manifest]?.meter.sample(bytes: bytes, exchange, at: now)
        return ContentDamage(files: files, stall: running[manifest]?.meter.stall)
    }
}
