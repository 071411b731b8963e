// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient
import MeshCore

/// The connector must hold the refused event until an operator replays or discards dead letters.
struct DeadLettersFull: Error, CustomStringConvertible {
    var description: String { "the dead letters have reached their limit; replay or discard some" }
}

/// One connector's dead letter queue, which is stored in the mesh.
///
/// It carries out operators' requests to replay or discard letters, and removes the letters of
/// erased (permanently removed) records. The connector's runner calls one method at a time.
actor DeadLetters<Payload: Codable & Sendable> {
    /// Delivers a payload again, and returns the reason if its letter must stay.
    typealias Replay = @Sendable (Payload, DeadLetterIndex.Entry) async throws -> String?
    typealias Draft = (payload: Payload, id: String, subject: String, reason: String)

    private static var pollInterval: Duration { .seconds(2) }
    private static var cleanUpInterval: Duration { .seconds(15) }
    /// How long requests may keep the connector from its other work.
    private static var timeSlice: Duration { .seconds(1) }
    private static var textLengthMax: Int { 700 }

    nonisolated let store: DeadLetterStore
    private let monitor: Monitor
    private let changeInPayload: @Sendable (Payload) -> DeadLetterChange?
    private var index = DeadLetterIndex() { didSet { monitor.setDeadLetters(index.entries.count) } }
    /// The ids with a request, in arrival order.
    private var queue: ArraySlice<String> = []
    /// The erasures that every letter in the index has been compared with.
    private var appliedErasures: Set<String> = []
    private var nextPoll = ContinuousClock.now
    private var nextCleanUp = ContinuousClock.now
    private var nextLog = ContinuousClock.now

    /// - Parameter change: finds the record that a payload concerns. It runs again at each start,
    ///   because a corrected mapping can find a record that was unknown when the letter arrived.
    init(
        mesh: MeshSession, monitor: Monitor, ack: String?,
        change: @escaping @Sendable (Payload) -> DeadLetterChange?
    ) {
        store = DeadLetterStore(mesh: mesh, keys: monitor.keys, ack: ack)
        self.monitor = monitor
        changeInPayload = change
    }

    var isDue: Bool { !queue.isEmpty || .now >= nextPoll }
    var parts: Int { index.parts }

    func contains(_ id: String) -> Bool { index.entries[id] != nil }

    /// Reads the letters, and applies erasures and discards, which need no connection to a target.
    func load() async throws {
        try await refresh()
        (queue, nextCleanUp) = ([], .now)
        let state = monitor.reading
        if state.condition.role == .standby {
            // An active process of the same name has the same letters, and looks after them. Such a
            // process writes the primary status record, so a secondary one does not count.
            let own: ConnectorStatus = state.status
            let siteConnectors: [ConnectorStatus] = state.site
            let hasActivePeer: Bool = siteConnectors.contains {
                $0.name == own.name && $0.instance != own.instance && $0.secondary != true
                    && [.running, .retrying].contains($0.state)
            }
            if hasActivePeer { return }
        }
        if index.entries.isEmpty { return }
        try await applyErasures()
        for (id, action) in try await store.requests() ?? [:] where action == .discard {
            try await remove(id)
        }
    }

    /// Stores a letter as the latest. A repeated id replaces the earlier letter.
    func add(_ payload: Payload, id: String, subject: String, reason: String) async throws {
        guard try await add([(payload, id, subject, reason)]).isEmpty else {
            throw DeadLettersFull()
        }
    }

    /// Stores letters with distinct ids in few requests, and returns the ids that exceed the limit.
    func add(_ drafts: [Draft]) async throws -> [String] {
        var additions: [DeadLetterStore.Addition] = []
        var payloads: [Payload] = []
        var excess: [String] = []
        var addedParts: Int = 0
        for (payload, id, subject, reason) in drafts {
            let parts = Array(try JSONEncoder().encode(payload)).chunks(
                of: DeadLetterStore.partBytesMax)
            var letter = DeadLetter(
                id: id, subject: Self.truncate(subject), reason: Self.truncate(reason),
                failedMs: WallClock.milliseconds, parts: parts.count)
            letter.sequence = index.nextSequence &+ UInt64(additions.count)
            letter.record = changeInPayload(payload)?.label
            guard index.hasCapacity(for: letter, reserving: addedParts) else {
                excess.append(id)
                continue
            }
            let old: DeadLetter? = index.entries[id]?.letter
            // Replacing a letter changes the arrival order, so the next poll rebuilds the queue.
            if old != nil { queue = [] }
            addedParts += parts.count - (old?.parts ?? 0)
            additions.append((letter, parts, old))
            payloads.append(payload)
        }
        guard let first = additions.first?.letter else { return excess }
        try await store.add(additions)
        let storedMs: UInt64 = try await store.storedMs(of: first) ?? first.failedMs
        for (addition, payload) in zip(additions, payloads) {
            insert(addition.letter, payload: payload, storedMs: storedMs)
        }
        if ContinuousClock.now >= nextLog {
            nextLog = .now + .seconds(1)
            Log.warning(monitor.name, "dead letter \(first.id): \(first.subject): \(first.reason)")
        }
        return excess
    }

    func remove(_ id: String) async throws { try await remove([id]) }
    func removeAll() async throws { try await remove(Array(index.entries.keys)) }

    func remove(_ ids: [String], orAbout records: [RecordAddress] = [], except kept: [String] = [])
        async throws
    {
        if index.entries.isEmpty { return }
        let related: [String] = records.flatMap { index.letters(about: $0).map(\.id) }
        let letters = Set(ids + related).subtracting(kept).compactMap { index.entries[$0]?.letter }
        try await store.remove(letters)
        for letter in letters { index.remove(letter.id) }
    }

    /// Removes the letters whose change was erased, or retracted (withdrawn from its author's log).
    func erase(_ event: FeedEvent) async throws {
        for letter in index.letters(voidedBy: event) {
            try await remove(letter.id)
            Log.info(monitor.name, "removed the dead letter \(letter.id): \(event.type.rawValue)")
        }
    }

    /// Marks dead letters as superseded, because their records have since received newer writes.
    ///
    /// A replay also detects newer writes by comparing the record's timestamp with the letter's.
    /// That misses a write that stores nothing, such as deleting a missing key, hence this mark.
    func supersede(_ records: [RecordAddress], before: DeadLetter? = nil) async throws {
        if index.entries.isEmpty { return }
        let letters = Set(records).flatMap { index.letters(about: $0) }
            .filter { letter in before.map { letter.arrived(before: $0) } ?? true }
        var entries = letters.filter { $0.superseded != true }.compactMap { index.entries[$0.id] }
        for position in entries.indices { entries[position].letter.superseded = true }
        try await update(entries)
    }

    /// Carries out operators' requests for one time slice, if a poll is due.
    func serve(replay: Replay) async throws {
        guard isDue else { return }
        nextPoll = .now + Self.pollInterval
        do { try await runTimeSlice(replay: replay) } catch {
            queue = []
            throw error
        }
    }

    private func runTimeSlice(replay: Replay) async throws {
        if .now >= nextCleanUp { try await cleanUp() }
        if queue.isEmpty, let requests = try await store.requests() {
            if !requests.keys.allSatisfy({ contains($0) }) { try await refresh() }
            queue = index.inArrivalOrder(Array(requests.keys))[...]
        }
        if queue.isEmpty { return }
        let mayReplay: Bool = try await applyErasures()
        guard mayReplay else { return queue.removeAll() }
        let end = ContinuousClock.now + Self.timeSlice
        while let id = queue.first, .now < end {
            try await serveRequest(for: id, replay: replay)
            queue = queue.dropFirst()
        }
    }

    private func serveRequest(for id: String, replay: Replay) async throws {
        guard let request = try await store.request(for: id) else { return }
        if var entry = index.entries[id], let action = request.action {
            if action == .discard { return try await remove(id) }
            var reason = "the dead letter's payload is incomplete"
            if let payload = try await payload(of: entry.letter) {
                guard let refusal = try await replay(payload, entry) else {
                    return try await remove(id)
                }
                reason = refusal
            }
            entry.letter.reason = Self.truncate(reason)
            // A letter without a sequence number is ordered by `failedMs`, which must not change.
            if entry.letter.sequence != nil { entry.letter.failedMs = WallClock.milliseconds }
            try await update([entry])
        }
        try await store.removeRequest(for: id, etag: request.etag)
    }

    private func cleanUp() async throws {
        try await refresh()
        try await applyErasures()
        try await store.removeHistories(except: index.records)
        nextCleanUp = .now + Self.cleanUpInterval
    }

    /// Updates the index with changes made by operators or by another process of this bridge.
    private func refresh() async throws {
        let (letters, invalid) = try await store.letters()
        monitor.setWarning("invalid_letter", invalid.first.map { "\($0) is no valid dead letter" })
        for id in Set(index.entries.keys).subtracting(letters.map(\.id)) { index.remove(id) }
        if index.entries.isEmpty { try await insertSinglePart(among: letters) }
        for letter in letters {
            if var entry = index.entries[letter.id], entry.letter.sequence == letter.sequence {
                entry.letter = letter
                index.insert(entry)
            } else {
                let payload = try await payload(of: letter)
                let storedMs = try await store.storedMs(of: letter) ?? letter.failedMs
                insert(letter, payload: payload, storedMs: storedMs)
            }
        }
        monitor.setDeadLetters(letters.count)
    }

    /// Loads single-part payloads a page at a time, which saves two requests per letter at startup.
    private func insertSinglePart(among letters: [DeadLetter]) async throws {
        var wanted: [String: DeadLetter] = [:]
        for letter in letters where letter.parts == 1 {
            wanted[store.keys.payload(letter.id, part: 0)] = letter
        }
        var after: String?
        while !wanted.isEmpty {
            let page = try await store.parts(after: after)
            for part in page.records {
                guard let letter = wanted.removeValue(forKey: part.key) else { continue }
                insert(letter, payload: Self.decode(part.body), storedMs: part.writtenMs)
            }
            guard let next = page.next else { return }
            after = next
        }
    }

    /// Removes the letters of erased records, outside the system namespaces (prefix `_`). Returns
    /// false if a temporary error hid some erasures, in which case replays must wait.
    @discardableResult
    private func applyErasures() async throws -> Bool {
        var (erasures, mayReplay) = ([FeedEvent](), true)
        var failure: String?
        for name in Set(index.records.map(\.namespace)) where !name.hasPrefix("_") {
            do {
                guard try await store.mesh.mergeKind(of: name) != nil else { continue }
                erasures += try await store.mesh.erasures(in: name)
            } catch {
                try Task.checkCancellation()
                failure = "erasures in '\(name)' do not reach the dead letters: \(describe(error))"
                if (error as? Problem)?.refusesRequest != true { mayReplay = false }
            }
        }
        monitor.setWarning("letter_erasures", failure)
        for erasure in erasures where !appliedErasures.contains(erasure.id) {
            try await erase(erasure)
            appliedErasures.insert(erasure.id)
        }
        if mayReplay { try await update(index.relabelledEntries) }
        return mayReplay
    }

    private func insert(_ letter: DeadLetter, payload: Payload?, storedMs: UInt64) {
        let change: DeadLetterChange? = payload.flatMap(changeInPayload)
        index.insert(DeadLetterIndex.Entry(letter, storedMs: storedMs, change: change))
        appliedErasures = []
    }

    private func update(_ entries: [DeadLetterIndex.Entry]) async throws {
        try await store.update(entries.map(\.letter))
        for entry in entries { index.insert(entry) }
    }

    /// Nil if it is incomplete or invalid, which a replay reports in the letter.
    private func payload(of letter: DeadLetter) async throws -> Payload? {
        try await store.payload(of: letter).flatMap { Self.decode($0) }
    }

    private static func decode(_ json: Data) -> Payload? {
        try? JSONDecoder().decode(Payload.self, from: json)
    }

    private static func truncate(_ text: String) -> String {
        String(text.unicodeScalars.prefix(textLengthMax))
    }
}
