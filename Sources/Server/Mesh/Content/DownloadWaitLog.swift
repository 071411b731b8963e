// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshHealth
internal import MeshStore

/// Persists how long each content channel has waited for the download window, `content.hours`.
struct DownloadWaitLog: Sendable {
    private static let name: [UInt8] = Array("waits".utf8)

    /// The channels whose download has waited for more than a day, and so has missed a window.
    private(set) var overdue: Set<String> = []
    private var stored: [String: DownloadWait]?

    /// Blocks on the disk at the first call, and when a wait begins or ends.
    mutating func update(_ overview: ContentOverview, in store: StoreReader) throws {
        let last: [String: DownloadWait] = try stored ?? Self.load(from: store)
        let now: UInt64 = store.nowMs / 1000
        var waits: [String: DownloadWait] = [:]
        for report in overview.channels {
            waits[report.channel] = DownloadWait.next(
                after: last[report.channel], status: report.own,
                isWithinHours: overview.isWithinHours, now: now)
        }
        overdue = Set(waits.filter { $0.value.isOverdue(now: now) }.keys)
        if waits != last {
            try store.localState.put(
                .download, Self.name, value: Array(JSONEncoder().encode(waits)))
        }
        stored = waits
    }

    private static func load(from store: StoreReader) throws -> [String: DownloadWait] {
        guard let entry = try store.localState.all(.download).first else { return [:] }
        return store.attempt("read the wait for content.hours") {
            try JSONDecoder().decode([String: DownloadWait].self, from: Data(entry.value))
        } ?? [:]
    }
}
