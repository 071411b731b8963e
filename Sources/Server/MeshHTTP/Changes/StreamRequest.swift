// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore

/// One feed or live query in the body of `POST /v1/streams`.
struct StreamRequest: Equatable, Sendable {
    /// The path, with its parameters.
    var path: String = ""
    /// The JSON of a live query; nil for a feed.
    var query: [UInt8]?
    var lastEventID: String?

    static let countMax: Int = 2048

    static func all(in body: [UInt8]) throws -> [StreamRequest] {
        var streams: [StreamRequest] = []
        do throws(StrictJSON.Failure) {
            var json = try StrictJSON(body)
            var elements: StrictJSON.Elements = try json.beginArray()
            while try json.nextElement(&elements, atMost: countMax) {
                streams.append(try read(from: &json))
            }
            try json.end()
        } catch {
            throw Problem(.badJSON, "byte \(error.offset): \(error.reason)")
        }
        return streams
    }

    private static func read(from json: inout StrictJSON) throws(StrictJSON.Failure)
        -> StreamRequest
    {
        var stream = StreamRequest()
        var members: StrictJSON.Members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "path": stream.path = try json.text()
            case "query":
                guard json.kind == .object else { throw json.failure("'query' must be an object") }
                stream.query = try json.raw()
            case "last_event_id": stream.lastEventID = try json.text()
            default: throw json.failure("unknown member '\(name)'")
            }
        }
        if stream.path.isEmpty { throw json.failure("'path' is missing") }
        return stream
    }
}
