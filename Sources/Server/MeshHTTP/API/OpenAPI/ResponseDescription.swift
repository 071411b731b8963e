// SPDX-License-Identifier: Apache-2.0

/// A response of a route other than a problem, as OpenAPI describes it.
struct ResponseDescription: Sendable {
    let status: Int
    let description: String
    /// The schema of each media type.
    let content: [String: Schema]
    /// The meaning of each header that the body does not repeat.
    var headers: [String: String] = ["Mesh-Warning": "Why the result may not be what was meant."]

    func with(headers others: [String: String]) -> ResponseDescription {
        var response: ResponseDescription = self
        response.headers.merge(others) { $1 }
        return response
    }

    static func status(
        _ status: Int, _ description: String, content: [String: Schema] = [:]
    ) -> ResponseDescription {
        ResponseDescription(status: status, description: description, content: content)
    }

    static func json(
        _ status: Int, _ description: String, schema: Schema = .anyObject
    ) -> ResponseDescription {
        .status(status, description, content: ["application/json": schema])
    }

    static func ok(_ schema: Schema = .anyObject) -> ResponseDescription {
        .json(200, "Success.", schema: schema)
    }

    static let done: ResponseDescription = .status(204, "Done.")
    static let notModified: ResponseDescription = .status(304, "The client's copy is current.")
    static let binary: ResponseDescription = .status(
        200, "The binary content.", content: ["application/octet-stream": .anything])
    static let documentKnown: ResponseDescription = .json(200, "The document was already known.")

    static func documentAccepted(_ status: Int = 201) -> ResponseDescription {
        .json(status, "The document was accepted.")
    }
}
