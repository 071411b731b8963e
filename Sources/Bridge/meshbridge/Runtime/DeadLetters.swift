// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// One connector's dead letters, as records in the bridge's namespace.
actor DeadLetters<Payload: Codable & Sendable> {
    private static var pollInterval: Duration { .seconds(2) }
    private static var partBytesMax: Int { 48 << 10 }

    private let mesh: MeshSession
    private let monitor: Monitor
    private let ack: String?
    private var nextPoll = ContinuousClock.now
    private var nextLog = ContinuousClock.now
    private var count = 0 { didSet { monitor.setDeadLetters(count) } }
    /// False at first, and after a write whose outcome is unknown.
    private var isCounted = false

    /// - Parameter ack: the durability of a letter, which may be a message's only copy.
    init(mesh: MeshSession, monitor: Monitor, ack: String?) {
        self.mesh = mesh
        self.monitor = monitor
        self.ack = ack
    }

    /// Counts the stored letters, unless their number is known.
    func load() async throws {
        guard !isCounted else { return }
        count = try await mesh.site.ask { [mesh, monitor] client in
            var count = 0
            try await client.forEachPage(of: mesh.namespace, prefix: monitor.keys.deadLetters) {
                count += $0.count
            }
            return count
        }
        isCounted = true
    }

    /// Stores a letter. A repeated id replaces the earlier letter.
    func add(_ payload: Payload, id: String, subject: String, reason: String) async throws {
        let parts = Array(try JSONEncoder().encode(payload)).chunks(of: Self.partBytesMax)
        let letter = DeadLetter(
            id: id, subject: String(subject.unicodeScalars.prefix(700)),
            reason: String(reason.unicodeScalars.prefix(700)), failedMs: WallClock.milliseconds,
            parts: parts.count)
        let key = monitor.keys.deadLetters + id
        let isNew = try await mesh.value(key) == nil
        // The letter comes last, so that every listed letter is complete.
        let writes = parts.enumerated().map {
            BatchWrite.put(monitor.keys.payload(id, part: $0), $1)
        }
        try await write(writes + [.put(key, json: letter)], adding: isNew ? 1 : 0)
        guard ContinuousClock.now >= nextLog else { return }
        nextLog = .now + .seconds(1)
        Log.warning(monitor.name, "dead letter \(id): \(letter.subject): \(letter.reason)")
    }

    /// Carries out operators' requests. Calls that come too soon after another do nothing.
    ///
    /// - Parameter replay: delivers a payload again, and returns the reason if it is refused again.
    func serveRequests(replay: @Sendable (Payload) async throws -> String?) async throws {
        guard ContinuousClock.now >= nextPoll else { return }
        try await load()
        let prefix = monitor.keys.requests
        let page = try await mesh.site.ask { [mesh] in
            try await $0.list(mesh.namespace, prefix: prefix, limit: 50)
        }
        for request in page.records {
            let id = String(request.key.dropFirst(prefix.count))
            if let action = request.text.flatMap(DeadLetter.Request.init) {
                try await serve(action, id: id, replay: replay)
            }
            try await mesh.write([.delete(request.key)])
        }
        if page.next == nil { nextPoll = .now + Self.pollInterval }
    }

    private func serve(
        _ action: DeadLetter.Request, id: String,
        replay: @Sendable (Payload) async throws -> String?
    ) async throws {
        let key = monitor.keys.deadLetters + id
        guard let value = try await mesh.value(key),
            var letter = try? MeshJSON.decode(DeadLetter.self, from: Data(value.body)),
            (0...1000).contains(letter.parts)
        else { return }
        let partKeys = (0..<letter.parts).map { monitor.keys.payload(id, part: $0) }
        if action == .replay {
            var json = Data()
            for key in partKeys { json += try await mesh.value(key)?.body ?? [] }
            var refusal: String? = "the dead letter's payload is incomplete"
            if let payload = try? JSONDecoder().decode(Payload.self, from: json) {
                refusal = try await replay(payload)
            }
            if let refusal {
                letter.reason = String(refusal.unicodeScalars.prefix(700))
                letter.failedMs = WallClock.milliseconds
                return try await mesh.write([.put(key, json: letter)])
            }
        }
        try await write(([key] + partKeys).map(BatchWrite.delete), adding: -1)
    }

    private func write(_ writes: [BatchWrite], adding change: Int) async throws {
        do { try await mesh.write(writes, ack: change < 0 ? nil : ack) } catch {
            isCounted = false
            throw error
        }
        count += change
    }
}
