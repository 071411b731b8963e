// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient
import Synchronization

/// Exposes `SiteClient` to the conformance suite on standard input and output.
@main
struct Driver: Sendable {
    private struct AnyValue: Decodable {}

    private static let output: Mutex<FileHandle> = Mutex(.standardOutput)

    let site: SiteClient
    let timeout: Duration
    let services: Services

    static func main() async throws {
        let opening = try Request(readLine() ?? "")
        let timeout: Int = try opening.required("timeout_ms")
        let site: SiteClient = try connect(opening)
        let driver = Driver(
            site: site, timeout: .milliseconds(timeout), services: Services(site: site))
        try emit(["ok": NSNull()])
        while let line = readLine() {
            do { try emit(["ok": try await driver.perform(try Request(line))]) } catch {
                try emit(reply(to: error))
            }
        }
    }

    private static func connect(_ opening: Request) throws -> SiteClient {
        let servers: [String] = try opening.required("servers")
        let milliseconds: Int = try opening.required("patience_ms")
        let patience: Duration = .milliseconds(milliseconds)
        guard let tokens: [String] = opening.optional("tokens") else {
            let token: String? = opening.optional("token")
            return try SiteClient(servers, token: token, timeout: patience)
        }
        let list = TokenList(tokens)
        return try SiteClient(servers, timeout: patience, token: { try await list.next() })
    }

    static func emit(_ members: [String: Any]) throws {
        let line: Data = try encodeJSON(members) + Data("\n".utf8)
        try output.withLock { try $0.write(contentsOf: line) }
    }

    static func reply(to error: any Error) -> [String: Any] {
        guard let outcome = FailureOutcome(error) else {
            return ["error": "other", "detail": "\(error)"]
        }
        var reply: [String: Any] = ["error": outcome.rawValue]
        if let problem = error as? Problem { reply["code"] = problem.code }
        if let unknown = error as? OutcomeUnknown {
            reply["idempotency_key"] = unknown.idempotencyKey
        }
        return reply
    }

    private func perform(_ request: Request) async throws -> Any {
        let operation: String = try request.required("op")
        let namespace: String = request.optional("namespace") ?? ""
        switch operation {
        case "call": return try await call(try request.required("call"), request.flattened)
        case "get": return try await call(operation, request)
        case "list": return try await list(namespace, request).records.map(\.key)
        case "query": return try await query(namespace, request)
        case "feed":
            follow(
                namespace, since: request.optional("since"),
                id: try encodeJSON(request.required("id")))
            return NSNull()
        case "lease", "consume", "stop":
            try await services.perform(operation, request)
            return NSNull()
        case "get_file":
            _ = try await call(operation, request)
            return NSNull()
        case "get_files":
            try await download(
                try request.required("keys"), of: namespace, to: try request.required("folder"))
            return NSNull()
        default:
            return try await write(
                operation, request, repeating: request.optional("idempotency_key"))
        }
    }

    private func call(_ name: String, _ request: Request) async throws -> Any {
        let namespace: String = request.optional("namespace") ?? ""
        let key: String = request.optional("key") ?? ""
        let owner: String? = request.optional("site")
        let result: Any
        switch name {
        case "get": return try await value(of: key, in: namespace, at: owner)
        case "get_file":
            let path: String = try request.required("path")
            let metadata: RecordMetadata = try await site.ask(within: timeout) {
                try await $0.files.download(namespace, key, site: owner, to: path)
            }
            result = metadata
        case "list": result = try await list(namespace, request)
        case "query": result = try await site.query(try request.query(), as: JSONTree?.self)
        case "sql":
            let params: [String] = request.optional("params") ?? []
            result = try await site.sql(
                try request.required("sql"), params: params.map(JSONTree.string),
                seconds: request.optional("seconds"), partial: true, within: timeout)
        case "statement":
            result = try await site.statement(
                try request.required("name"), partial: true, within: timeout)
        case "changes":
            let feed: SiteFeed = site.changes(
                since: request.optional("since"), namespace: namespace, options: request.feedOptions
            )
            for try await case .change(let record) in feed { return try reflect(record) }
            return NSNull()
        case "delegate": result = try await site.delegate(request.delegation, within: timeout)
        default:
            // The client refuses a retry without a key.
            return try await write(
                name, request, repeating: request.options.retry ? UUID().uuidString : nil)
        }
        return try reflect(result)
    }

    private func write(_ operation: String, _ request: Request, repeating repeated: String?)
        async throws -> Any
    {
        let namespace: String = request.optional("namespace") ?? ""
        let key: String = request.optional("key") ?? ""
        let options: NodeClient.WriteOptions = request.options
        let write: @Sendable (NodeClient) async throws -> WriteView
        switch operation {
        case "patch":
            let patch: [UInt8] = Array(try encodeJSON(request.required("value")))
            write = { try await $0.patch(namespace, key, patch: patch, options: options) }
        case "delete_file": write = { try await $0.files.delete(namespace, key, options: options) }
        case "put":
            let body: [UInt8] = Array(try encodeJSON(request.required("value")))
            write = {
                try await $0.put(
                    namespace, key, body: body, contentType: "application/json", options: options)
            }
        case "delete": write = { try await $0.delete(namespace, key, options: options) }
        case "increment":
            let amount: Int = try request.required("by")
            let floor: Int? = request.optional("floor")
            write = {
                try await $0.increment(
                    namespace, key, by: Int64(amount), hasFloor: floor != nil, options: options)
            }
        case "batch":
            let batch: BatchRequest = try request.batch()
            write = { try await $0.batch(batch, options: options) }
        case "put_file":
            let path: String = try request.required("path")
            let type: String = request.optional("type") ?? "application/octet-stream"
            write = {
                try await $0.files.put(
                    namespace, key, from: path, contentType: type, options: options)
            }
        default: throw Request.Malformed(member: "op")
        }
        return try reflect(await site.write(repeating: repeated, within: timeout, write))
    }

    private func value(of key: String, in namespace: String, at owner: String?) async throws -> Any
    {
        guard let found = try await site.get(namespace, key, site: owner, within: timeout),
            var members = try reflect(found.metadata) as? [String: Any]
        else { return NSNull() }
        members["value"] = try JSONSerialization.jsonObject(
            with: Data(found.body), options: .fragmentsAllowed)
        return members
    }

    private func download(_ keys: [String], of namespace: String, to folder: String) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for key in keys {
                group.addTask {
                    _ = try await site.ask(within: timeout) {
                        try await $0.files.get(namespace, key, to: "\(folder)/\(key)")
                    }
                }
            }
        }
    }

    private func list(_ namespace: String, _ request: Request) async throws -> RecordsView {
        try await site.list(
            namespace, prefix: request.optional("prefix") ?? "", after: request.optional("after"),
            site: request.optional("site"), values: request.optional("values") ?? true,
            within: timeout)
    }

    private func query(_ namespace: String, _ request: Request) async throws -> [String] {
        let field: String = try request.required("field")
        let below: Double = try request.required("below")
        let limit: Int = try request.required("limit")
        var query = RecordQuery(
            namespace, where: .less(field, .number(below)), order: [.ascending(field)], limit: limit
        )
        var keys: [String] = []
        repeat {
            let page: QueryResult<AnyValue> = try await site.query(query, as: AnyValue.self)
            keys += page.records.map(\.key)
            query.page = page.page
        } while query.page != nil
        return keys
    }

    /// - Parameter id: the subscription's ID as JSON.
    private func follow(_ namespace: String, since cursor: String?, id: Data) {
        _ = Task.detached {
            let name: Any = try JSONSerialization.jsonObject(with: id, options: .fragmentsAllowed)
            do {
                for try await line in site.changes(since: cursor, namespace: namespace) {
                    switch line {
                    case .change(let record):
                        try Self.emit(["id": name, "key": record.key, "deleted": record.deleted])
                    case .checkpoint(let text): try Self.emit(["id": name, "checkpoint": text])
                    }
                }
            } catch {
                try Self.emit(Self.reply(to: error).merging(["id": name]) { $1 })
            }
        }
    }
}
