// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient

/// One line of the driver's input. See Tests/System/Conformance/README.md.
struct Request {
    struct Malformed: Error {
        let member: String
    }

    private let members: [String: Any]

    init(_ line: String) throws {
        members = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any] ?? [:]
    }

    private init(members: [String: Any]) { self.members = members }

    /// The operation in a `call`, with its options as members.
    var flattened: Request {
        Request(members: members.merging(optional("options") ?? [:]) { $1 })
    }

    func optional<Value>(_ name: String) -> Value? { members[name].flatMap { $0 as? Value } }

    func required<Value>(_ name: String) throws -> Value {
        guard let value: Value = optional(name) else { throw Malformed(member: name) }
        return value
    }

    var options: NodeClient.WriteOptions {
        var options = NodeClient.WriteOptions()
        options.ack = optional("ack")
        options.wait = optional("wait")
        options.ttl = optional("ttl")
        options.series = optional("series")
        options.site = optional("site")
        options.origin = optional("origin")
        options.ifMatch = optional("if_match") ?? optional("match")
        options.ifAbsent = optional("if_absent") ?? false
        options.idempotencyKey = optional("idempotency_key")
        options.retry = optional("retry") ?? false
        options.skipUnchanged = optional("skip_unchanged") ?? false
        options.holder = optional("holder")
        let rights: Int? = optional("rights")
        options.rights = rights.map { Int64($0) }
        return options
    }

    var feedOptions: FeedOptions {
        FeedOptions(
            site: optional("site"), prefix: optional("prefix") ?? "",
            values: optional("values") ?? true)
    }

    var delegation: DelegationRequest {
        var request = DelegationRequest(
            name: optional("name"), allow: optional("allow"), ttl: optional("ttl"),
            maxBytes: optional("max_bytes"), rate: optional("rate"))
        request.previous = optional("previous")
        return request
    }

    func query() throws -> RecordQuery {
        var query = RecordQuery(
            try required("namespace"), text: optional("text"), limit: optional("limit"))
        if let selector: [String: [String: Any]] = optional("selector"),
            let (field, test) = selector.first
        {
            query.selector = .less(field, .number(try Request(members: test).required("$lt")))
        }
        if let members: [String: Any] = optional("join") {
            let join = Request(members: members)
            query.join = RecordQuery.Join(
                try join.required("namespace"), key: try join.required("key"))
        }
        let sort: [[String: String]] = optional("sort") ?? []
        query.sort = sort.joined().map { $1 == "desc" ? .descending($0) : .ascending($0) }
        query.fields = optional("fields") ?? []
        query.facets = optional("facets") ?? []
        query.page = optional("page")
        query.total = optional("total") ?? false
        query.site = optional("site")
        query.values = optional("values") ?? true
        query.scan = optional("scan") ?? false
        return query
    }

    func batch() throws -> BatchRequest {
        let writes: [[String: Any]] = try required("writes")
        return try MeshJSON.decode(BatchRequest.self, from: try encodeJSON(["writes": writes]))
    }
}

func encodeJSON(_ value: Any) throws -> Data {
    try JSONSerialization.data(withJSONObject: value, options: [.sortedKeys, .fragmentsAllowed])
}

/// Converts a result to JSON by reflection, so that a new member needs no change of the driver.
func reflect(_ value: Any) throws -> Any {
    if let value = value as? any Encodable {
        return try JSONSerialization.jsonObject(
            with: try MeshJSON.encode(value), options: .fragmentsAllowed)
    }
    let mirror = Mirror(reflecting: value)
    let children: [Any] = try mirror.children.map { try reflect($0.value) }
    switch mirror.displayStyle {
    case .optional: return children.first ?? NSNull()
    case .collection: return children
    default:
        let names: [String] = mirror.children.compactMap(\.label)
        return Dictionary(uniqueKeysWithValues: zip(names, children).filter { !($1 is NSNull) })
    }
}
