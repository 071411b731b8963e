// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshReplication

extension OpenAPI {
    /// What a route is for, takes and answers.
    struct Description {
        let summary: String
        var body: Object?
        let answers: [Success]
    }

    struct Success {
        let status: Int
        let text: String
        /// By media type.
        var content: [String: Object] = [:]

        var object: Object {
            var object: Object = ["description": text]
            if !content.isEmpty { object["content"] = content.mapValues { ["schema": $0] } }
            return object
        }
    }

    private static var anything: Object { ["type": "object"] }
    private static var octets: Object { [:] }

    /// Types of values that generated clients know what to do with.
    private static var values: [String: Object] {
        [
            "application/json": [
                "type": ["object", "array", "string", "number", "boolean", "null"]
            ],
            "text/plain": ["type": "string"],
            "application/octet-stream": ["type": "string", "format": "binary"],
        ]
    }

    private static func json(_ status: Int, _ text: String, schema: Object) -> Success {
        Success(status: status, text: text, content: ["application/json": schema])
    }

    private static func json(_ summary: String, _ schema: Object? = nil) -> Description {
        Description(
            summary: summary, answers: [json(200, "It is there.", schema: schema ?? anything)])
    }

    private static func bytes(_ summary: String) -> Description {
        Description(
            summary: summary,
            answers: [
                Success(
                    status: 200, text: "The bytes.", content: ["application/octet-stream": octets])
            ])
    }

    /// Something that proves itself and is brought in.
    private static func brought(
        _ summary: String, new: Int = 201, _ answers: [Success] = []
    ) -> Description {
        Description(
            summary: summary,
            body: [
                "required": true, "content": ["application/octet-stream": ["schema": octets]],
            ],
            answers: answers.isEmpty
                ? [
                    json(200, "It was here.", schema: anything),
                    json(new, "It is new.", schema: anything),
                ]
                : answers)
    }

    private static var done: Success { Success(status: 204, text: "It is done.") }

    static var descriptions: [String: Description] {
        [ofServers, ofApps, ofTrust, ofContent].reduce(ofRecords) { all, more in
            all.merging(more) { $1 }
        }
    }

    private static var ofRecords: [String: Description] {
        let written = reference("Written")
        let pending = json(
            202, "It stands, and is not known to be as durable as asked.", schema: written)
        let lines: Object = ["type": "string", "description": "A `Record` a line."]
        let events: Object = [
            "type": "string", "description": "A `Record` or a checkpoint a line.",
        ]
        return [
            "GET /v1/records/{namespace}": Description(
                summary:
                    "A page of values in the order of their keys; or those that filters find, as price=lt.4000.",
                answers: [
                    Success(
                        status: 200, text: "The page; as NDJSON, all of them.",
                        content: [
                            "application/json": [
                                "anyOf": [reference("Records"), reference("Found")]
                            ],
                            "application/x-ndjson": lines,
                        ])
                ]),
            "POST /v1/query/{namespace}": Description(
                summary: "The records that a selector finds.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Question")]],
                ],
                answers: [
                    json(200, "The records.", schema: reference("Found")),
                    Success(status: 304, text: "It is what the client has."),
                ]),
            "POST /v1/sql": Description(
                summary: "The rows that a SELECT gives over the fields of all indexes.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Statement")]],
                ],
                answers: [
                    Success(
                        status: 200, text: "The rows.",
                        content: ["application/json": anything, "text/csv": ["type": "string"]])
                ]),
            "GET /v1/statements": json("The statements that may be run."),
            "GET /v1/statements/{name}": Description(
                summary: "The rows of a statement; the URL gives values to its parameters.",
                answers: [
                    Success(
                        status: 200, text: "The rows.",
                        content: ["application/json": anything, "text/csv": ["type": "string"]])
                ]),
            "PUT /v1/statements/{name}": Description(
                summary: "Writes a statement that others may run.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("NamedStatement")]],
                ], answers: [done]),
            "DELETE /v1/statements/{name}": Description(
                summary: "Takes a statement away.", answers: [done]),
            "GET /v1/schemas/{namespace}": Description(
                summary: "What the values of a namespace have to be.",
                answers: [
                    Success(
                        status: 200, text: "JSON Schema.",
                        content: ["application/schema+json": anything])
                ]),
            "PUT /v1/schemas/{namespace}": Description(
                summary: "Says what the values of a namespace have to be.",
                body: ["required": true, "content": ["application/json": ["schema": anything]]],
                answers: [done]),
            "DELETE /v1/schemas/{namespace}": Description(
                summary: "Takes a schema away.", answers: [done]),
            "GET /v1/indexes": json("By which fields records are found."),
            "PUT /v1/indexes/{namespace}": Description(
                summary: "Says by which fields records are found.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Index")]],
                ],
                answers: [json(200, "It is defined.", schema: anything)]),
            "DELETE /v1/indexes/{namespace}": Description(
                summary: "Takes an index away.", answers: [done]),
            "GET /v1/records/{namespace}/{key*}": Description(
                summary: "The value of a key.",
                answers: [
                    Success(
                        status: 200, text: "The value, under the type that it was written with.",
                        content: [
                            "application/octet-stream": ["type": "string", "format": "binary"],
                            "*/*": octets,
                        ]),
                    Success(status: 304, text: "It is what the client has."),
                ]),
            "PUT /v1/records/{namespace}/{key*}": Description(
                summary:
                    "Writes the value of a key; durable here once it is answered. Any other media type is kept, too.",
                body: ["required": true, "content": values.mapValues { ["schema": $0] }],
                answers: [
                    json(200, "It replaces a value.", schema: written),
                    json(201, "Nothing was there.", schema: written), pending,
                ]),
            "DELETE /v1/records/{namespace}/{key*}": Description(
                summary: "Deletes a key.",
                answers: [json(200, "Nothing is there any more.", schema: written), pending]),
            "PATCH /v1/records/{namespace}/{key*}": Description(
                summary: "Changes fields of an object, in a namespace that merges by fields.",
                body: [
                    "required": true,
                    "content": ["application/merge-patch+json": ["schema": fields]],
                ],
                answers: [json(200, "They are as the patch says.", schema: written), pending]),
            "POST /v1/records/{namespace}/{key*}/increment": Description(
                summary: "Adds to a counter, in a namespace that merges as a counter.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Increment")]],
                ],
                answers: [
                    json(
                        200, "It is added; `values` has the value that this server knows.",
                        schema: written),
                    pending,
                ]),
            "POST /v1/batch": Description(
                summary: "Writes of one site, in one namespace or several, all or none.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Batch")]],
                ],
                answers: [
                    json(200, "All are durable here.", schema: written),
                    Success(status: 204, text: "The same, for `Prefer: return=minimal`."),
                    pending,
                ]),
            "GET /v1/acknowledgements/{scope}/{place}": Description(
                summary: "How durable an earlier write of this server is now.",
                answers: [
                    json(200, "As durable as is asked for.", schema: reference("Acknowledgement")),
                    json(
                        202, "Not as durable, as far as is known.",
                        schema: reference("Acknowledgement")),
                ]),
            "GET /v1/changes": Description(
                summary: "What changed, and what changes from now on.",
                answers: [
                    Success(
                        status: 200, text: "Changes, and now and then from where to go on.",
                        content: ["text/event-stream": octets, "application/x-ndjson": events])
                ]),
            "GET /v1/conflicts": json(
                "Keys whose values contradict each other.", reference("Conflicts")),
            "GET /v1/digest": json("The digest of every scope.", reference("Digests")),
            "GET /v1/digest/{scope}": json("The digest of one scope.", reference("Digests")),
            "GET /v1/namespaces": json("The namespaces.", reference("Namespaces")),
            "PUT /v1/namespaces/{namespace}": brought(
                "Brings the signed policy of a namespace in."),
            "GET /v1/export/{namespace}": Description(
                summary: "All of a namespace with its proofs.",
                answers: [
                    Success(
                        status: 200, text: "A line of JSON each.",
                        content: ["application/x-ndjson": ["type": "string"]])
                ]),
            "GET /v1/openapi.json": json("This description."),
        ]
    }

    private static var ofServers: [String: Description] {
        [
            "GET /metrics": Description(
                summary: "Figures for Prometheus.",
                answers: [
                    Success(
                        status: 200, text: "The figures.",
                        content: ["text/plain": ["type": "string"]])
                ]),
            "GET /v1/peers": json("The servers of the mesh.", reference("Peers")),
            "GET /v1/sites": json("The sites of the mesh, the worst first.", reference("Sites")),
            "GET /v1/status": json("The state and health of this server.", reference("Status")),
            "POST /v1/ask/{server*}": json(
                "The diagnostics of another server.",
                ["anyOf": ["Status", "Why", "Discovery", "LogLines"].map(reference)]),
            "GET /v1/discovery": json("The state of peer discovery.", reference("Discovery")),
            "GET /v1/why/{subject*}": json(
                "Why a server, scope or address is not in sync.", reference("Why")),
            "POST /v1/leave": Description(
                summary: "Leaves the mesh, once another server holds all.",
                answers: [json(200, "The server has left.", schema: reference("Left"))]),
            "POST /v1/sync": Description(
                summary: "Compares with every peer now.",
                answers: [Success(status: 202, text: "It begins.")]),
            "POST /v1/unlock/{server*}": Description(
                summary: "Allows a locked server its key.",
                answers: [json(202, "It gets it when it asks.", schema: anything)]),
        ]
    }

    private static func state(_ summary: String, _ bad: String) -> Description {
        let text: [String: Object] = ["text/plain": ["type": "string"]]
        return Description(
            summary: summary,
            answers: [
                Success(status: 200, text: "It is well.", content: text),
                Success(status: 503, text: bad, content: text),
            ])
    }

    private static var ofApps: [String: Description] {
        [
            "GET /livez": state(
                "Whether the server works at all.", "It is to be started again; the text says why."),
            "GET /readyz": state(
                "Whether apps had better use this server.", "Another is better; the text says why."),
            "GET /v1/servers": json(
                "The servers of the site, with the addresses at which apps reach them.",
                reference("Servers")),
            "GET /client.js": Description(
                summary:
                    "A module for pages: records, live lists, and writes that wait for a server.",
                answers: [
                    Success(
                        status: 200, text: "The module.",
                        content: ["text/javascript": ["type": "string"]])
                ]),
            "POST /v1/session": Description(
                summary: "Has a browser bring the token by itself from now on.", answers: [done]),
            "DELETE /v1/session": Description(
                summary: "Has a browser forget the token.", answers: [done]),
            "GET /v1/tokens": json("The tokens of a site, without their secrets."),
            "POST /v1/tokens": Description(
                summary: "Makes a token.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Token")]],
                ],
                answers: [json(201, "With its secret, once.", schema: reference("Token"))]),
            "DELETE /v1/tokens/{name}": Description(
                summary: "Takes a token back, at all servers of the site.", answers: [done]),
        ]
    }

    private static var ofTrust: [String: Description] {
        [
            "GET /v1/certificates": json("Every certificate that is known."),
            "GET /v1/certificates/{server*}": json("The certificates of a server."),
            "GET /v1/enrolments": json("Servers that wait to be approved."),
            "POST /v1/enrolments": brought("Brings an approval in."),
            "GET /v1/root": json("The root document."),
            "PUT /v1/root": brought("Brings the next root document in.", new: 202),
            "PUT /v1/secret": brought("Brings a change of the mesh's secret in.", new: 202),
            "GET /v1/revocations": json("The revocations."),
            "GET /v1/revocations/{server*}": json("What a revocation of a server would mean."),
            "POST /v1/revocations": brought("Brings a revocation in."),
        ]
    }

    private static var ofContent: [String: Description] {
        let made = [json(201, "It is published.", schema: anything)]
        return [
            "GET /v1/content": json("The channels."),
            "GET /v1/content/manifests/{manifest}": bytes("A manifest."),
            "GET /v1/content/latest/{channel}": bytes("The newest release of a channel."),
            "GET /v1/content/releases/{channel}/{release}": bytes("A release."),
            "GET /v1/content/chunks/{manifest}": bytes("Chunks."),
            "POST /v1/content/begin": brought(
                "Begins to publish.", [json(200, "What is missing.", schema: anything)]),
            "POST /v1/content/chunks/{manifest}": brought("Brings chunks in.", [done]),
            "POST /v1/content/commit": brought("Publishes.", made),
            "POST /v1/content/rollback/{channel}": Description(
                summary: "Goes back to the release before.", answers: made),
            "POST /v1/content/verify/{channel}": json("Reads every chunk."),
        ]
    }
}
