// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// What apps write.
extension Routes {
    func write(_ call: Call) throws -> Answer {
        let (scope, key) = try resolve(call)
        return try write(call.request, scope, key: key, access: call.access)
    }

    /// What a request that writes one key is about.
    private func resolve(_ call: Call) throws -> (Scope, RecordKey) {
        let key = try key(call.last)
        // Who may not write there learns nothing of it.
        guard call.access.knows(call.name) else { throw Self.unwritable(call.name) }
        return (try scope(call.name, call.request), key)
    }

    private static func unwritable(_ namespace: String) -> Problem {
        .forbidden("the token does not allow to write \(namespace)")
    }

    /// A write as its app may make it: one that may only add leaves alone what is there. What the
    /// mesh keeps for itself has routes of its own, which check what is written.
    private func admitted(
        _ write: Write, to namespace: String, _ access: Access
    ) throws -> Write {
        guard !namespace.hasPrefix("_") else {
            throw Problem.forbidden("\(namespace) is the mesh's own (policies: meshctl namespace)")
        }
        switch access.right(to: namespace, write.key.utf8) {
        case .write: return write
        case .add:
            guard case .put = write.effect else {
                throw Problem.forbidden("the token may add keys to \(namespace), and change none")
            }
            var write = write
            write.condition = .both(write.condition, .holdsNone)
            return write
        case .read, nil: throw Self.unwritable(namespace)
        }
    }

    private func write(
        _ request: Request, _ scope: Scope, key: RecordKey, access: Access
    ) throws -> Answer {
        let isPut = request.method == .PUT
        let body = isPut ? request.body : []
        let type = request.headers[.contentType] ?? "application/octet-stream"
        if isPut { try Self.check(body, of: type) }
        let effect: Write.Effect = isPut ? .put(contentType: type, body: body) : .delete
        return try write(effect, request, scope: scope, key: key, access: access, named: body)
    }

    /// - Parameter content: what else tells the request from others that have its name.
    private func write(
        _ effect: Write.Effect, _ request: Request, scope: Scope, key: RecordKey,
        access: Access, named content: [UInt8]
    ) throws -> Answer {
        let write = try admitted(
            Write(effect, key, condition: try condition(request)), to: scope.namespace, access)
        var job = WriteRequest(scope: scope, writes: [write])
        job.first.objection = try schemas.objection(to: write, in: scope)
        job.idempotency = try idempotency(
            request, access, what: "\(request.method.rawValue) \(scope) \(key)", body: content)
        let isPut = request.method == .PUT
        return written(job, try demand(request, of: [scope.namespace])) { receipts, outcome in
            guard let receipt = receipts.first else { return Response(status: .noContent) }
            let tag = receipt.etag
            return try answer(
                receipts, [tag], outcome: outcome, status: isPut && receipt.isNew ? .created : .ok,
                headers: [.eTag: "\"\(tag)\""])
        }
    }

    private func written(
        _ write: WriteRequest, _ demand: AckDemand,
        respond: @escaping @Sendable ([Receipt], AckOutcome) throws -> Response
    ) -> Answer {
        .callback { [node] reply in
            node.write(write, within: demand.wait) { result in
                switch result {
                case .success(let receipts):
                    demand.judge(receipts, of: write, node) { outcome in
                        reply { try respond(receipts, outcome) }
                    }
                case .failure(let error): reply { throw error }
                }
            }
        }
    }

    /// Adds to a counter.
    func increment(_ call: Call) throws -> Answer {
        let (scope, key) = try resolve(call)
        let (amount, hasFloor) = try Self.amount(call.request.body)
        guard call.request.headers.has(.idempotencyKey) else {
            throw Problem(StoreError.unnamed(key))
        }
        return try write(
            .increment(amount, hasFloor: hasFloor), call.request, scope: scope, key: key,
            access: call.access,
            named: Array("\(amount)\(hasFloor ? " floor" : "")".utf8))
    }

    private static func amount(_ body: [UInt8]) throws -> (Int64, hasFloor: Bool) {
        do throws(StrictJSON.Failure) {
            var json = try StrictJSON(body)
            var members = try json.beginObject()
            var (amount, floor): (Int64?, Int64?)
            while let name = try json.nextMember(&members) {
                switch name {
                case "by": amount = try json.integer()
                case "floor": floor = try json.integer()
                default: throw json.failure("there is no member '\(name)' here")
                }
            }
            try json.end()
            guard let amount else { throw json.failure("'by' is missing") }
            guard floor ?? 0 == 0 else { throw json.failure("a floor is 0") }
            return (amount, hasFloor: floor != nil)
        } catch {
            throw Problem(.badJSON, "byte \(error.offset): \(error.reason)")
        }
    }

    /// Changes fields of an object (RFC 5789, RFC 7396).
    func patch(_ call: Call) throws -> Answer {
        let (scope, key) = try resolve(call)
        let (request, wanted) = (call.request, "application/merge-patch+json")
        let type = request.headers[.contentType] ?? ""
        guard type.prefix(while: { $0 != ";" && $0 != " " }).lowercased() == wanted else {
            throw Problem(.patchTypeRefused, "a patch is of type \(wanted), not '\(type)'")
        }
        return try write(
            .patch(request.body), request, scope: scope, key: key, access: call.access,
            named: request.body)
    }

    /// What the request asks of the key's state (RFC 9110, §13.1).
    private func condition(_ request: Request) throws -> Write.Condition {
        let match = try request.headers[.ifMatch].map { field throws -> Write.Condition in
            switch TagList(field) {
            case .any: return .holdsValue
            // A weak tag is equal to nothing here (§13.1.1), and an empty list fits no state.
            case .tags(let tags):
                return .matches(tags.filter { !$0.isWeak }.map { String($0.text) })
            case nil: throw Problem(.badIfMatch, "If-Match takes entity tags, or *")
            }
        }
        let noneMatch = try request.headers[.ifNoneMatch].map { field throws -> Write.Condition in
            switch TagList(field) {
            case .any: return .holdsNone
            case .tags(let tags): return .differs(tags.map { String($0.text) })
            case nil: throw Self.noTags
            }
        }
        switch (match, noneMatch) {
        case (let match?, let noneMatch?): return .both(match, noneMatch)
        default: return match ?? noneMatch ?? .none
        }
    }

    static let noTags = Problem(.badIfNoneMatch, "If-None-Match takes entity tags, or *")

    private func idempotency(
        _ request: Request, _ access: Access, what: @autoclosure () -> String, body: [UInt8]
    ) throws -> (name: String, request: Digest)? {
        guard let name = request.headers[.idempotencyKey] else { return nil }
        guard (1...128).contains(name.utf8.count) else {
            throw Problem(.badIdempotencyKey, "an Idempotency-Key has 1 to 128 bytes")
        }
        // A name means something to whoever gave it, and to nobody else.
        return (access.owner + " " + name, Blake2b.hash(Array(what().utf8) + [0] + body))
    }

    /// - Parameter status: where the writes are as durable as was asked for.
    private func answer(
        _ receipts: [Receipt], _ tags: [String], outcome: AckOutcome,
        status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) throws -> Response {
        var headers = headers
        let ask = outcome.ask(of: node.certificate.node)
        let view = WriteView(
            etags: tags, sequences: receipts.map { $0.dot?.sequence ?? 0 },
            values: receipts.contains { $0.value != nil } ? receipts.map(\.value) : nil,
            ack: outcome.level.name, reached: outcome.reached.isMet,
            durableOn: names(outcome.reached.holders), ask: ask)
        if let ask { headers[.location] = ask }
        var writer = JSONWriter()
        view.write(to: &writer)
        return Self.json(
            bytes: ByteBuffer(bytes: writer.bytes),
            status: outcome.reached.isMet ? status : .accepted, headers: headers)
    }

    func batch(_ call: Call) throws -> Answer {
        let (request, access) = (call.request, call.access)
        let batch = try BatchReader.read(request.body, self)
        // One commit for each scope, in the order in which the batch first names them.
        var parts: [WriteRequest.Part] = []
        var places: [(part: Int, index: Int)] = []
        var byNamespace: [String: Int] = [:]
        for (namespace, write) in batch.writes {
            let part: Int
            if let known = byNamespace[namespace] {
                part = known
            } else {
                guard access.knows(namespace) else { throw Self.unwritable(namespace) }
                let scope = try scope(namespace, request, site: batch.site)
                part = parts.count
                byNamespace[namespace] = part
                parts.append(WriteRequest.Part(scope: scope, writes: []))
            }
            places.append((part, parts[part].writes.count))
            let write = try admitted(write, to: namespace, access)
            parts[part].writes.append(write)
            if parts[part].objection == nil {
                parts[part].objection = try schemas.objection(to: write, in: parts[part].scope)
            }
        }
        guard let first = parts.first, parts.count <= Self.scopesMax else {
            throw Problem(.limit, "a batch has writes of 1 to \(Self.scopesMax) namespaces")
        }
        var job = WriteRequest(first, Array(parts.dropFirst()))
        let scopes = parts.map(\.scope.description).joined(separator: " ")
        job.idempotency = try idempotency(
            request, access, what: "batch \(scopes)", body: request.body)
        let demand = try demand(request, of: Set(byNamespace.keys))
        let starts = parts.indices.map { end in
            parts[..<end].reduce(0) { $0 + $1.writes.count }
        }
        let order = parts.count == 1 ? nil : places.map { starts[$0.part] + $0.index }
        // Whoever writes very much does not want to hear each place (RFC 7240, §4.2).
        let prefers = request.headers[.prefer]?.split(separator: ",") ?? []
        guard !prefers.contains(where: { $0.drop { $0 == " " } == "return=minimal" }) else {
            return written(job, demand) { receipts, outcome in
                let headers: Fields = [.preferenceApplied: "return=minimal"]
                guard !outcome.reached.isMet else {
                    return Response(status: .noContent, headers: headers)
                }
                let ordered = order.map { $0.map { receipts[$0] } } ?? receipts
                return try answer(ordered, [], outcome: outcome, headers: headers)
            }
        }
        return written(job, demand) { receipts, outcome in
            let ordered = order.map { $0.map { receipts[$0] } } ?? receipts
            return try answer(ordered, ordered.map(\.etag), outcome: outcome)
        }
    }

    /// Most namespaces of one batch.
    private static let scopesMax = 16

    /// Checks a value and its type: what says that it is JSON has to be, or whoever reads it fails.
    ///
    /// - Parameter body: nil for one that was read as JSON already.
    static func check(_ body: [UInt8]?, of type: String) throws {
        guard type.utf8.count <= Record.contentTypeBytesMax,
            type.utf8.allSatisfy({ (0x20...0x7e).contains($0) })
        else { throw Problem(.badContentType, "the content type is too long or not ASCII") }
        guard let body, ValueSchema.isJSON(type) else { return }
        do throws(StrictJSON.Failure) { try StrictJSON.check(body) } catch {
            throw Problem(
                .badJSON,
                "the value is no JSON, though its type is \(type): byte \(error.offset): \(error.reason)"
            )
        }
    }
}
