// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer

/// Parses the JSON body of a batch into writes in one pass. Unknown members are errors.
struct BatchReader {
    struct Batch {
        var site: String?
        var writes: [MeshWrite]
    }

    private var json: StrictJSON
    /// The index of the write that an error would be about.
    private var currentWrite: Int?

    static func read(_ bytes: [UInt8]) throws -> Batch {
        var reader = BatchReader(json: try StrictJSON(bytes))
        do {
            let batch = try reader.batch()
            try reader.json.end()
            return batch
        } catch {
            guard let index = reader.currentWrite else { throw error }
            // Malformed JSON can hide the key, and the index still names the write.
            throw MeshError(error).naming(write: index, key: try? key(ofWrite: index, in: bytes))
        }
    }

    /// Reads the batch again, because the key may follow the member that was refused.
    private static func key(ofWrite index: Int, in bytes: [UInt8]) throws -> [UInt8]? {
        var json = try StrictJSON(bytes)
        guard try json.enter(member: "writes") else { return nil }
        var elements = try json.beginArray()
        for position in 0...index {
            guard try json.nextElement(&elements, atMost: index + 1) else { return nil }
            if position < index { try json.skipValue() }
        }
        return try json.enter(member: "key") ? json.string() : nil
    }

    private mutating func batch() throws -> Batch {
        var namespace: String?
        var site: String?
        var writes: [Members]?
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "namespace": namespace = try json.isNull() ? nil : try json.text()
            case "site": site = try json.isNull() ? nil : try json.text()
            case "writes":
                var all: [Members] = []
                var elements = try json.beginArray()
                while try json.nextElement(&elements, atMost: RecordWriter.batchWritesMax) {
                    currentWrite = all.count
                    all.append(try self.members())
                    currentWrite = nil
                }
                writes = all
            default: throw json.failure("the batch has an unknown member '\(name)'")
            }
        }
        guard let writes, !writes.isEmpty else {
            throw json.failure("a batch needs the member 'writes', with at least one write")
        }
        return Batch(
            site: site,
            writes: try writes.enumerated().map { index, parsed in
                currentWrite = index
                guard let name = parsed.namespace ?? namespace else {
                    throw Problem(
                        .unknownNamespace,
                        "it has no namespace; set one on the write or on the batch")
                }
                var write = MeshWrite(try operation(parsed), key: parsed.key ?? [], in: name)
                write.conditions = try conditions(parsed)
                write.series = parsed.series
                write.holder = parsed.holder
                write.rights = parsed.rights
                write.ttl = try parsed.ttl.map { try TimeToLive.parse($0) }
                write.isParsedJSON = parsed.defaultType == "application/json"
                currentWrite = nil
                return write
            })
    }

    /// The JSON members of one write, before validation.
    private struct Members {
        var op: String?
        var namespace: String?
        var key: [UInt8]?
        var contentType: String?
        var body: [UInt8]?
        var bodyCount = 0
        /// The media type implied by `text`, `base64` or `value`.
        var defaultType = ""
        var by: Int64?
        var floor: Int64?
        var holder: String?
        var rights: Int64?
        var series: String?
        var ifMatch: String?
        var ifAbsent = false
        var ttl: String?

        mutating func setBody(_ body: [UInt8]?, of type: String) {
            self.body = body
            defaultType = type
            bodyCount += 1
        }
    }

    /// The members for which null means absent.
    private static let nullable: Set = [
        "namespace", "content_type", "text", "base64", "if_match", "if_absent",
        "floor", "ttl", "series",
    ]

    private mutating func members() throws -> Members {
        var parsed = Members()
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            if json.kind == .null, Self.nullable.contains(name), try json.isNull() { continue }
            switch name {
            case "op": parsed.op = try json.text()
            case "namespace": parsed.namespace = try json.text()
            case "key": parsed.key = try json.string()
            case "content_type": parsed.contentType = try json.text()
            case "text": parsed.setBody(try json.string(), of: "text/plain; charset=utf-8")
            case "base64":
                parsed.setBody(
                    Data(base64Encoded: try json.text()).map { Array($0) },
                    of: "application/octet-stream")
            case "value": parsed.setBody(try json.raw(), of: "application/json")
            case "by": parsed.by = try json.integer()
            case "floor": parsed.floor = try json.integer()
            case "holder": parsed.holder = try json.text()
            case "rights": parsed.rights = try json.integer()
            case "series": parsed.series = try json.text()
            case "ttl": parsed.ttl = try json.text()
            case "if_match": parsed.ifMatch = try json.text()
            case "if_absent": parsed.ifAbsent = try json.bool()
            default: throw json.failure("it has an unknown member '\(name)'")
            }
        }
        return parsed
    }

    private func operation(_ parsed: Members) throws -> MeshWrite.Operation {
        guard let op = parsed.op.flatMap(Operation.init) else {
            throw Problem(
                .badOp,
                "'\(parsed.op ?? "")' is not put, delete, increment or patch")
        }
        guard (parsed.by != nil) == (op == .increment) else {
            throw Problem(.badBody, "an increment needs 'by', and no other write takes it")
        }
        guard parsed.floor == nil || (op == .increment && parsed.floor == 0) else {
            throw Problem(.badBody, "'floor' must be 0, and only an increment takes it")
        }
        guard parsed.contentType == nil || op == .put else {
            throw Problem(.badContentType, "only a put takes 'content_type'")
        }
        let takesValue = op == .put || op == .patch
        guard parsed.bodyCount == 0 || takesValue else {
            throw Problem(.badBody, "it is \(op.rawValue), which takes no value")
        }
        switch op {
        case .delete: return .delete
        case .increment: return .increment(parsed.by ?? 0, hasFloor: parsed.floor != nil)
        case .put, .patch:
            guard let body = parsed.body, parsed.bodyCount == 1 else {
                throw Problem(
                    .badBody,
                    "it needs exactly one of 'text', 'value' and valid 'base64'")
            }
            let type = parsed.contentType ?? parsed.defaultType
            guard op == .put || parsed.defaultType == "application/json" else {
                throw Problem(.badBody, "a patch must be given as 'value'")
            }
            return op == .patch ? .patch(body) : .put(body, contentType: type)
        }
    }

    private enum Operation: String {
        case put
        case delete
        case increment
        case patch
    }

    private func conditions(_ parsed: Members) throws -> [MeshWrite.Condition] {
        switch (parsed.ifMatch, parsed.ifAbsent) {
        case (nil, false): return []
        case (nil, true): return [.absent]
        // Malformed text matches no version.
        case (let text?, false): return [MeshWrite.Condition(ifMatch: TagList(text) ?? .tags([]))]
        case (_?, true):
            throw Problem(.badCondition, "it has both if_match and if_absent; remove one")
        }
    }
}

extension StrictJSON {
    /// Enters an object and stops at the value of a member. Returns false if there is none.
    mutating func enter(member: String) throws -> Bool {
        var members = try beginObject()
        while let name = try nextMember(&members) {
            if name == member { return true }
            try skipValue()
        }
        return false
    }
}
