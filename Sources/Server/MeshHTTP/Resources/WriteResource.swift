// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Writing records: `PUT`, `DELETE`, `PATCH`, increments and batches.
struct WriteResource: Sendable {
    let writer: RecordWriter
    let acknowledgements: AcknowledgementResource
    let sites: KnownSites
    /// Whether `http.legacy` is set.
    let isLegacy: Bool

    func put(_ call: Call) throws -> Answer {
        let type = call.request.headers[.contentType] ?? "application/octet-stream"
        return try write(.put(call.request.body, contentType: type), call)
    }

    func delete(_ call: Call) throws -> Answer { try write(.delete, call) }

    /// RFC 5789 and RFC 7396.
    func patch(_ call: Call) throws -> Answer {
        let (type, wanted) = (
            call.request.headers[.contentType] ?? "", "application/merge-patch+json"
        )
        guard type.prefix(while: { $0 != ";" && $0 != " " }).lowercased() == wanted else {
            throw Problem(.patchTypeRefused, "a patch must have the type \(wanted), not '\(type)'")
        }
        return try write(.patch(call.request.body), call)
    }

    func increment(_ call: Call) throws -> Answer {
        var json = try StrictJSON(call.request.body)
        var members = try json.beginObject()
        var (amount, floor): (Int64?, Int64?)
        while let name = try json.nextMember(&members) {
            switch name {
            case "by": amount = try json.integer()
            case "floor": floor = try json.integer()
            default: throw json.failure("unknown member '\(name)'")
            }
        }
        try json.end()
        guard let amount else { throw json.failure("'by' is missing") }
        guard floor ?? 0 == 0 else { throw json.failure("'floor' must be 0") }
        return try write(.increment(amount, hasFloor: floor != nil), call)
    }

    func batch(_ call: Call) throws -> Answer {
        let batch = try BatchReader.read(call.request.body, isLegacy: isLegacy)
        var options = try MeshWriteOptions(call)
        options.site = batch.site ?? options.site
        let prepared = try writer.prepare(
            batch: batch.writes, content: call.request.body, options, as: call.access)
        // A bulk loader does not want a result for each write (RFC 7240, §4.2).
        let isMinimal = (call.request.headers[.prefer]?.split(separator: ",") ?? []).contains {
            $0.drop { $0 == " " } == "return=minimal"
        }
        let warning = try sites.warning(about: options.site)
        return submit(prepared) { result in
            var headers: Fields = [:]
            headers[.warning] = warning
            guard isMinimal else {
                return response(result, tags: result.versions, headers: headers)
            }
            headers[.preferenceApplied] = "return=minimal"
            return result.acknowledgement.isReached
                ? Response(status: .noContent, headers: headers)
                : response(result, tags: [], headers: headers)
        }
    }

    private func write(_ operation: MeshWrite.Operation, _ call: Call) throws -> Answer {
        var write = MeshWrite(operation, key: try call.key().utf8, in: call.name)
        write.conditions = try Self.conditions(of: call.request)
        let prepared = try writer.prepare(write, try MeshWriteOptions(call), as: call.access)
        let isPut = call.request.method == .PUT
        let warning = try sites.warning(about: call.site)
        return submit(prepared) { result in
            let tags = result.versions
            guard let tag = tags.first else { return Response(status: .noContent) }
            var headers: Fields = [.eTag: "\"\(tag)\""]
            if let warning { headers[.warning] = warning }
            return response(
                result, tags: tags, status: isPut && result.isNewKey ? .created : .ok,
                headers: headers)
        }
    }

    /// Goes from the event loop to the store's writer and back, with no task in between.
    private func submit(
        _ write: PreparedWrite, respond: @escaping @Sendable (MeshWriteResult) -> Response
    ) -> Answer {
        .callback { [writer] reply in
            writer.submit(write) { result in reply { respond(try result.get()) } }
        }
    }

    /// RFC 9110, §13.1.
    private static func conditions(of request: Request) throws -> [MeshWrite.Condition] {
        var conditions: [MeshWrite.Condition] = []
        if let field = request.headers[.ifMatch] {
            switch TagList(field) {
            case .any: conditions.append(.exists)
            // A weak tag matches nothing here (§13.1.1), and neither does an empty list.
            case .tags(let tags):
                conditions.append(.matches(tags.filter { !$0.isWeak }.map { String($0.text) }))
            case nil: throw Problem.badIfMatch
            }
        }
        if let field = request.headers[.ifNoneMatch] {
            switch TagList(field) {
            case .any: conditions.append(.absent)
            case .tags(let tags): conditions.append(.differs(tags.map { String($0.text) }))
            case nil: throw Problem.badIfNoneMatch
            }
        }
        return conditions
    }

    /// - Parameter status: used if the acknowledgement level was reached.
    private func response(
        _ result: MeshWriteResult, tags: [String], status: HTTPResponseStatus = .ok,
        headers: Fields = [:]
    ) -> Response {
        let (ack, values) = (acknowledgements.view(result.acknowledgement), result.counterValues)
        let url = AcknowledgementResource.url(of: result.acknowledgement)
        var headers = headers
        if let url { headers[.location] = url }
        var json = JSONWriter()
        var view = WriteView(
            etags: tags, sequences: result.sequences,
            values: values.contains { $0 != nil } ? values : nil, ack: ack.ack,
            reached: ack.reached,
            durableOn: ack.durableOn, ask: url)
        view.warning = headers[.warning]
        view.write(to: &json)
        return .json(
            bytes: ByteBuffer(bytes: json.bytes), status: ack.reached ? status : .accepted,
            headers: headers)
    }
}
