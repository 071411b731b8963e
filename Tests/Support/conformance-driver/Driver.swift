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

    static func main() async throws {
        let opening: Request = try Request(readLine() ?? "")
        let patience: Int = try opening.required("patience_ms")
        let timeout: Int = try opening.required("timeout_ms")
        let site: SiteClient = try SiteClient(
            try opening.required("servers"), token: opening.optional("token"),
            timeout: .milliseconds(patience))
        let driver: Driver = Driver(site: site, timeout: .milliseconds(timeout))
        try emit(["ok": NSNull()])
        while let line = readLine() {
            do { try emit(["ok": try await driver.perform(try Request(line))]) } catch {
                try emit(reply(to: error))
            }
        }
    }

    private static func emit(_ members: [String: Any]) throws {
        let line: Data = try encodeJSON(members) + Data("\n".utf8)
        try output.withLock { try $0.write(contentsOf: line) }
    }

    private static func reply(to error: any Error) -> [String: Any] {
        switch error {
        case let unknown as OutcomeUnknown:
            ["error": "unknown", "idempotency_key": unknown.idempotencyKey]
        case let problem as Problem where problem.status < 500:
            ["error": "refused", "code": problem.code]
        case is Problem, ClientError.unreachable: ["error": "unreachable"]
        default: ["error": "other", "detail": "\(error)"]
        }
    }

    private func perform(_ request: Request) async throws -> Any {
        let operation: String = try request.required("op")
        let namespace: String = request.optional("namespace") ?? ""
        let key: String = request.optional("key") ?? ""
        let options: NodeClient.WriteOptions = request.options
        let write: @Sendable (NodeClient) async throws -> WriteView
        switch operation {
        case "get": return try await value(of: key, in: namespace)
        case "list": return try await list(namespace, prefix: try request.required("prefix"))
        case "query": return try await query(namespace, request)
        case "feed":
            follow(
                namespace, since: request.optional("since"),
                id: try encodeJSON(request.required("id")))
            return NSNull()
        case "get_file":
            let path: String = try request.required("path")
            _ = try await site.ask(within: timeout) {
                try await $0.files.get(namespace, key, to: path)
            }
            return NSNull()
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
            let type: String = try request.required("type")
            write = {
                try await $0.files.put(
                    namespace, key, from: path, contentType: type, options: options)
            }
        default: throw Request.Malformed(member: "op")
        }
        let repeated: String? = request.optional("idempotency_key")
        let view: WriteView = try await site.write(repeating: repeated, within: timeout, write)
        return try JSONSerialization.jsonObject(with: try MeshJSON.encode(view))
    }

    private func value(of key: String, in namespace: String) async throws -> Any {
        do {
            let found: NodeClient.Value = try await site.ask(within: timeout) {
                try await $0.value(namespace, key)
            }
            let value: Any = try JSONSerialization.jsonObject(
                with: Data(found.body), options: .fragmentsAllowed)
            return ["value": value, "etag": "\"\(found.etag)\""] as [String: Any]
        } catch let problem as Problem where problem.code == ErrorCode.notFound.rawValue {
            return NSNull()
        }
    }

    private func list(_ namespace: String, prefix: String) async throws -> [String] {
        var keys: [String] = []
        var next: String?
        repeat {
            let page: RecordsView = try await site.ask(within: timeout) { [next] in
                try await $0.list(namespace, prefix: prefix, after: next, values: false)
            }
            keys += page.records.map(\.key)
            next = page.next
        } while next != nil
        return keys
    }

    private func query(_ namespace: String, _ request: Request) async throws -> [String] {
        let field: String = try request.required("field")
        let below: Double = try request.required("below")
        let limit: Int = try request.required("limit")
        var query: RecordQuery = RecordQuery(
            namespace, where: .less(field, .number(below)), order: [.ascending(field)], limit: limit
        )
        var keys: [String] = []
        repeat {
            let page: QueryResult<AnyValue> = try await site.query(query, as: AnyValue.self)
            keys += page.records.map(\.key)
            query.page = page.nextPage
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
