// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Accounts for the rows that a `RowSource` could not write, as dead letters or as `OmittedRows`.
/// Both are durable before the source's checkpoint passes those rows.
actor RowLedger {
    private static let probeInterval: Duration = .seconds(2)

    private let mapper: MessageMapper
    private let letters: DeadLetters<Message>
    private let mesh: MeshSession
    private let monitor: Monitor
    private let ack: String?
    private var nextProbe: ContinuousClock.Instant = .now
    private(set) var omitted: OmittedRows = OmittedRows() {
        didSet {
            monitor.setWarning("shard", omitted.shardWarning)
            monitor.setWarning("letter_limit", omitted.letterWarning)
        }
    }
    /// Whether the stored value is invalid or has concurrent versions, so any row may be omitted.
    private var isInDoubt: Bool = false

    private var key: String { monitor.keys.progress + "omitted" }

    init(
        mapper: MessageMapper, letters: DeadLetters<Message>, mesh: MeshSession, monitor: Monitor,
        ack: String?
    ) {
        self.mapper = mapper
        self.letters = letters
        self.mesh = mesh
        self.monitor = monitor
        self.ack = ack
    }

    /// The caller must hold the source's lock, because another bridge could still omit rows.
    func load() async throws {
        let value: NodeClient.Value? = try await mesh.value(key)
        let stored = value.flatMap { try? MeshJSON.decode(OmittedRows.self, from: Data($0.body)) }
        omitted = stored ?? OmittedRows()
        isInDoubt = value.map { stored == nil || $0.siblings > 0 } ?? false
    }

    /// Forgets all rows, because a snapshot is about to read them again.
    func reset(missing: [MissingRange]) async throws {
        try await letters.removeAll()
        try await store(OmittedRows(shards: missing))
        isInDoubt = false
    }

    func isSnapshotDue() async -> Bool {
        var missing: [MissingRange] = omitted.shards
        if !missing.isEmpty, .now >= nextProbe {
            // After a failed probe, the status goes on reporting these shards.
            missing = (try? await missingShards()) ?? missing
            nextProbe = .now + Self.probeInterval
        }
        let parts: Int = await letters.parts
        return isInDoubt || omitted.isSnapshotDue(missing: missing, letterParts: parts)
    }

    /// Omits the unavailable shards from now on, if they explain one of these pending writes.
    func omitMissingShards(blocking writes: [MappedWrite]) async throws {
        // If the probe fails too, the caller reports the failure of the write.
        guard mapper.mapping.site != nil, let missing = try? await missingShards() else { return }
        var next: OmittedRows = omitted
        next.add(missing)
        if writes.contains(where: { next.covers($0, ownSite: mapper.identity.site) }) {
            try await store(next)
        }
    }

    /// Gives each refused row of a batch one dead letter, and removes those of its other rows.
    func settle(_ rows: [Message], refusals: [IntakeQueue.Refusal]) async throws {
        var drafts: [DeadLetters<Message>.Draft] = []
        for (row, reason) in refusals where try await !deletesNothing(row) {
            drafts.append((row.abridged, row.rowID, row.topic, reason))
        }
        try await letters.remove(
            rows.compactMap(\.id), orAbout: rows.compactMap { mapper.address(of: $0) },
            except: drafts.map(\.id))
        let excess: [String] = try await letters.add(drafts)
        if excess.isEmpty { return }
        // Replaying an earlier letter of such a row would write an outdated value.
        try await letters.remove(excess)
        if omitted.exceedsLetters { return }
        try await store(OmittedRows(shards: omitted.shards, exceedsLetters: true))
    }

    /// A row that was refused for its address has no record, but its deletion is refused too.
    private func deletesNothing(_ row: Message) async throws -> Bool {
        guard row.body == nil, let record = row.record else { return false }
        do {
            return try await mesh.value(record.key, in: record.namespace, site: record.site) == nil
        } catch {
            try Task.checkCancellation()
            return (error as? Problem)?.code == ErrorCode.unknownNamespace.rawValue
        }
    }

    /// An empty change feed names the unavailable shards, and needs no further grant.
    private func missingShards() async throws -> [MissingRange] {
        let request = FeedRequest(
            namespaces: [mapper.mapping.namespace.constant ?? mesh.namespace],
            sites: [mapper.identity.site], follow: false, start: .now)
        return try await mesh.site.ask { client in
            var missing: [MissingRange] = []
            for try await page in try await client.feed(request) { missing = page.missing ?? [] }
            return missing
        }
    }

    private func store(_ next: OmittedRows) async throws {
        let write: BatchWrite = next == OmittedRows() ? .delete(key) : try .put(key, json: next)
        try await mesh.write([write], ack: ack)
        omitted = next
    }
}
