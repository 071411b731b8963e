// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension NodeClient {
    /// The conditions, durability and other options of a write.
    public struct WriteOptions: Sendable {
        /// The site to write to, if it is not the node's own.
        public var site: String?
        /// The ETag that the key must have, with or without quotes, or `*` for any value.
        public var ifMatch: String?
        /// Whether the key must hold no value.
        public var ifAbsent = false
        /// The required durability: `local`, `site:K`, `central` or `delivered`.
        public var ack: String?
        /// How long to wait for the durability in `ack`, such as `500ms` or `2s`.
        public var wait: String?
        /// A retry with the same key returns the first response and writes nothing.
        public var idempotencyKey: String?
        /// Marks the write in the change feed, so that a connector can skip its own writes.
        public var origin: String?
        /// How long the record lasts, such as `90s`, `15m`, `2h` or `7d`.
        public var ttl: String?
        /// The series from which a put takes the next receipt number. It needs an idempotency key.
        public var series: String?
        /// Whether an earlier attempt got no definite response. `SiteClient` tracks this.
        public var retry: Bool = false
        /// Whether a batch may skip the puts that would not change their register.
        public var skipUnchanged: Bool = false
        /// Who holds the rights of an increment: `central` or `site`. Other writes ignore it.
        public var holder: String?
        /// How many rights an increment of 0 moves to `holder`; nil for all.
        public var rights: Int64?
        /// Whether the idempotency key alone identifies the request, whatever its body.
        var isIdentifiedByKey: Bool = false
        /// `NAMESPACE/KEY=NUMBER`. A batch or patch fails if that record holds a higher number.
        package var fencingToken: String?

        /// Creates the default options.
        public init() {}
    }

    /// Writes a key. It returns once the write is durable on the node, and `options.ack` is reached
    /// or `options.wait` has passed.
    public func put(
        _ namespace: String, _ key: String, body: [UInt8], contentType: String,
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        let path: String = APICall.target(namespace, key, site: options.site)
        let call = APICall("PUT", path, type: contentType, body: body)
        return try await write(call, options: options)
    }

    /// Writes a value as JSON.
    public func put(
        _ namespace: String, _ key: String, json value: some Encodable,
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        let encoder = JSONEncoder()
        // A retry must send identical bytes.
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return try await put(
            namespace, key, body: Array(encoder.encode(value)), contentType: "application/json",
            options: options)
    }

    /// Deletes a key.
    public func delete(
        _ namespace: String, _ key: String, options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        let path: String = APICall.target(namespace, key, site: options.site)
        return try await write(APICall(method: "DELETE", path: path), options: options)
    }

    /// Adds to a counter. It generates an idempotency key if the options have none.
    ///
    /// - Parameter hasFloor: whether to fail with `floor` if the counter could become negative,
    ///   allowing for concurrent decrements on unreachable servers.
    public func increment(
        _ namespace: String, _ key: String, by amount: Int64, hasFloor: Bool = false,
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        var options = options
        // A new key would make a retry count twice, so a retry without its first key is refused.
        if options.idempotencyKey == nil, !options.retry {
            options.idempotencyKey = defaultKey ?? UUID().uuidString
        }
        let path: String = APICall.target(namespace, key + "/increment", site: options.site)
        let body = Increment(
            by: amount, floor: hasFloor ? 0 : nil, holder: options.holder, rights: options.rights)
        return try await write(APICall("POST", path, encoding: body), options: options)
    }

    /// Applies a JSON merge patch to an object.
    public func patch(
        _ namespace: String, _ key: String, patch: [UInt8],
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        let path: String = APICall.target(namespace, key, site: options.site)
        let call = APICall("PATCH", path, type: "application/merge-patch+json", body: patch)
        return try await write(call, options: options)
    }

    func write(_ call: APICall, options: WriteOptions) async throws -> WriteView {
        var call: APICall = call
        let key: String? = options.retry ? connection.attempts?.repeatedKey : defaultKey
        call.apply(options, defaultKey: key)
        return try WriteView(withCountsOf: await connection.perform(call))
    }

    /// Writes a batch atomically.
    ///
    /// - Parameter idempotencyKey: makes a retry return the first response and write nothing.
    public func batch(_ batch: BatchRequest, idempotencyKey: String? = nil) async throws
        -> WriteView
    {
        var options = WriteOptions()
        options.idempotencyKey = idempotencyKey
        return try await self.batch(batch, options: options)
    }

    /// Writes a batch atomically. Conditions belong to its writes, not to `options`.
    public func batch(_ batch: BatchRequest, options: WriteOptions) async throws -> WriteView {
        let call = APICall("POST", "/v1/batch" + Path.site(options.site), json: try batch.encoded())
        return try await write(call, options: options)
    }

    /// Writes a batch that is already encoded. It returns once that is durable, without results.
    public func batch(json: [UInt8], idempotencyKey: String) async throws {
        _ = try await EncodedBatch.write(
            json, optionalKey: idempotencyKey, skipsUnchanged: false, at: self)
    }
}

private struct Increment: Encodable {
    let by: Int64
    let floor: Int64?
    let holder: String?
    let rights: Int64?
}

extension APICall {
    fileprivate mutating func apply(_ options: NodeClient.WriteOptions, defaultKey: String?) {
        let parameters: [(String, String?)] = [
            ("ack", options.ack), ("wait", options.wait), ("ttl", options.ttl),
            ("series", options.series),
        ]
        for case (let name, let value?) in parameters {
            path += (path.contains("?") ? "&" : "?") + "\(name)=\(Path.escape(value))"
        }
        wait = options.wait.flatMap { Duration(wait: $0) } ?? .zero
        isRetry = options.retry
        if let tag = options.ifMatch {
            headers.append(("If-Match", tag == "*" ? tag : "\"\(tag.unquoted)\""))
        }
        if let origin = options.origin { headers.append(("Mesh-Origin", origin)) }
        if let token = options.fencingToken { headers.append(("Mesh-Fencing-Token", token)) }
        if options.skipUnchanged { headers.append(("Prefer", WriteCounts.preference)) }
        if options.isIdentifiedByKey { headers.append(("Mesh-Idempotency", "key")) }
        if options.ifAbsent { headers.append(("If-None-Match", "*")) }
        if let name = options.idempotencyKey ?? defaultKey {
            headers.append(("Idempotency-Key", name))
        }
    }
}
