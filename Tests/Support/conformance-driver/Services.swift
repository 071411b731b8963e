// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient
import Synchronization

/// The token function of a driver that was opened with `tokens`.
actor TokenList {
    private var tokens: [String]

    init(_ tokens: [String]) { self.tokens = tokens }

    func next() async throws -> String {
        try Driver.emit(["id": "token"])
        try await Task.sleep(for: .milliseconds(100))
        return tokens.count > 1 ? tokens.removeFirst() : tokens[0]
    }
}

/// Runs the driver's leases and consumers.
final class Services: Sendable {
    /// What a record's value tells the handler to do.
    private struct Script: Decodable {
        let sleepMs: Int?
        let fail: String?
        let writes: [BatchWrite]?
    }

    private struct Failure: Error {
        let text: String
    }

    private let site: SiteClient
    private let tasks: Mutex<[String: Task<Void, any Error>]> = Mutex([:])

    init(site: SiteClient) { self.site = site }

    func perform(_ operation: String, _ request: Request) async throws {
        let id: String = try request.required("id")
        if operation == "stop" {
            let running: Task<Void, any Error>? = tasks.withLock { $0[id] }
            running?.cancel()
            try await running?.value
            return
        }
        let name: String = try request.required("name")
        let namespace: String? = request.optional("namespace")
        let prefix: String? = request.optional("prefix")
        let majority: Bool = request.optional("majority") ?? false
        let task = Task<Void, any Error> {
            try await self.run(
                id: id, name: name, namespace: namespace, prefix: prefix, majority: majority)
        }
        tasks.withLock { $0[id] = task }
    }

    private func run(id: String, name: String, namespace: String?, prefix: String?, majority: Bool)
        async throws
    {
        do {
            if let namespace {
                try await site.consume(
                    name, namespace, prefix: prefix, majority: majority,
                    handler: { event in try await Services.handle(event, id: id) })
            } else {
                try await site.lease(name, majority: majority) { fence in
                    try await Services.idle(id: id, fence: fence)
                }
            }
        } catch is LeaseLost {
            try Driver.emit(["id": id, "lost": true])
        } catch {
            if Task.isCancelled { return }
            var reply: [String: Any] = Driver.reply(to: error)
            reply["id"] = id
            try Driver.emit(reply)
        }
    }

    private static func idle(id: String, fence: UInt64) async throws {
        try Driver.emit(["id": id, "fence": fence])
        try await Task.sleep(for: .seconds(3600))
    }

    private static func handle(_ event: ConsumedEvent, id: String) async throws -> [BatchWrite] {
        let record: RecordView = event.record
        var line: [String: Any] = [
            "id": id, "key": record.key, "repeat": event.isRepeat, "fence": event.fence,
        ]
        if let writer = record.writer { line["writer"] = writer }
        try Driver.emit(line)
        let script: Script = try MeshJSON.decode(Script.self, from: record.body)
        try await Task.sleep(for: .milliseconds(script.sleepMs ?? 0))
        if let text = script.fail { throw Failure(text: text) }
        return script.writes ?? []
    }
}
