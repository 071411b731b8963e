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
            summary: summary, answers: [json(200, "Success.", schema: schema ?? anything)])
    }

    private static func bytes(_ summary: String) -> Description {
        Description(
            summary: summary,
            answers: [
                Success(
                    status: 200, text: "The binary content.",
                    content: ["application/octet-stream": octets])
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
                    json(200, "The document was already known.", schema: anything),
                    json(new, "The document was accepted.", schema: anything),
                ]
                : answers)
    }

    private static var done: Success { Success(status: 204, text: "Done.") }

    static var descriptions: [String: Description] {
        [ofServers, ofApps, ofTrust, ofContent, ofFeed, ofErasures].reduce(ofRecords) { all, more in
            all.merging(more) { $1 }
        }
    }

    private static var ofRecords: [String: Description] {
        let written = reference("Written")
        let pending = json(
            202, "The write took effect, but the acknowledgement level was not reached in time.",
            schema: written)
        let lines: Object = ["type": "string", "description": "One `Record` per line."]
        let events: Object = [
            "type": "string", "description": "One `Record` or checkpoint per line.",
        ]
        return [
            "GET /v1/records/{namespace}": Description(
                summary:
                    "List records in key order, or find them with filters such as price=lt.4000.",
                answers: [
                    Success(
                        status: 200, text: "One page of records, or all of them as NDJSON.",
                        content: [
                            "application/json": [
                                "anyOf": [reference("Records"), reference("Found")]
                            ],
                            "application/x-ndjson": lines,
                        ])
                ]),
            "POST /v1/query/{namespace}": Description(
                summary: "Find records with a selector.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Question")]],
                ],
                answers: [
                    json(200, "The records.", schema: reference("Found")),
                    Success(status: 304, text: "The client's copy is current."),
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
            "GET /v1/statements": json("List the saved statements that the caller may run."),
            "GET /v1/statements/{name}": Description(
                summary: "Run a saved statement with parameters from the query string.",
                answers: [
                    Success(
                        status: 200, text: "The rows.",
                        content: ["application/json": anything, "text/csv": ["type": "string"]])
                ]),
            "PUT /v1/statements/{name}": Description(
                summary: "Create or replace a saved statement.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("NamedStatement")]],
                ], answers: [done]),
            "DELETE /v1/statements/{name}": Description(
                summary: "Remove a saved statement.", answers: [done]),
            "GET /v1/schemas/{namespace}": Description(
                summary: "Get the JSON Schema of a namespace.",
                answers: [
                    Success(
                        status: 200, text: "JSON Schema.",
                        content: ["application/schema+json": anything])
                ]),
            "PUT /v1/schemas/{namespace}": Description(
                summary: "Set the JSON Schema of a namespace.",
                body: ["required": true, "content": ["application/json": ["schema": anything]]],
                answers: [done]),
            "DELETE /v1/schemas/{namespace}": Description(
                summary: "Remove the JSON Schema of a namespace.", answers: [done]),
            "GET /v1/indexes": json("List index definitions."),
            "GET /v1/indexes/{namespace}": json("Get an index, with warnings about stored values."),
            "PUT /v1/indexes/{namespace}": Description(
                summary: "Create or replace the index of a namespace.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Index")]],
                ],
                answers: [json(200, "The index is defined.", schema: anything)]),
            "DELETE /v1/indexes/{namespace}": Description(
                summary: "Remove the index of a namespace.", answers: [done]),
            "GET /v1/records/{namespace}/{key*}": Description(
                summary: "Get the value of a key.",
                answers: [
                    Success(
                        status: 200,
                        text: "The value, with the media type that it was written with.",
                        content: [
                            "application/octet-stream": ["type": "string", "format": "binary"],
                            "*/*": octets,
                        ]),
                    Success(status: 304, text: "The client's copy is current."),
                ]),
            "PUT /v1/records/{namespace}/{key*}": Description(
                summary:
                    "Write the value of a key, with any media type. It is durable on this server when the response arrives.",
                body: ["required": true, "content": values.mapValues { ["schema": $0] }],
                answers: [
                    json(200, "An existing value was replaced.", schema: written),
                    json(201, "The key was created.", schema: written), pending,
                ]),
            "DELETE /v1/records/{namespace}/{key*}": Description(
                summary: "Delete a key.",
                answers: [json(200, "The key has no value now.", schema: written), pending]),
            "PATCH /v1/records/{namespace}/{key*}": Description(
                summary: "Update some fields of an object in a `fields` namespace.",
                body: [
                    "required": true,
                    "content": ["application/merge-patch+json": ["schema": fields]],
                ],
                answers: [json(200, "The patch was applied.", schema: written), pending]),
            "POST /v1/records/{namespace}/{key*}/increment": Description(
                summary: "Add to a counter in a `counter` namespace.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Increment")]],
                ],
                answers: [
                    json(
                        200,
                        "The increment was applied. `values` has the counter's value on this server.",
                        schema: written),
                    pending,
                ]),
            "POST /v1/batch": Description(
                summary: "Apply several writes of one site atomically, in one or more namespaces.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Batch")]],
                ],
                answers: [
                    json(200, "All writes are durable on this server.", schema: written),
                    Success(status: 204, text: "The same, for `Prefer: return=minimal`."),
                    pending,
                ]),
            "GET /v1/acknowledgements/{scope}/{place}": Description(
                summary: "Check the acknowledgement level of an earlier write to this server.",
                answers: [
                    json(
                        200, "The requested level is reached.", schema: reference("Acknowledgement")
                    ),
                    json(
                        202, "The requested level is not known to be reached.",
                        schema: reference("Acknowledgement")),
                ]),
            "GET /v1/changes": Description(
                summary: "Stream past and future changes.",
                answers: [
                    Success(
                        status: 200, text: "Changes, with periodic checkpoints to resume from.",
                        content: ["text/event-stream": octets, "application/x-ndjson": events])
                ]),
            "GET /v1/conflicts": json(
                "List keys with conflicting concurrent writes.", reference("Conflicts")),
            "GET /v1/digest": json("Get the digest of every scope.", reference("Digests")),
            "GET /v1/digest/{scope}": json("Get the digest of one scope.", reference("Digests")),
            "GET /v1/namespaces": json("List namespaces.", reference("Namespaces")),
            "PUT /v1/namespaces/{namespace}": brought(
                "Submit the signed policy of a namespace."),
            "GET /v1/export/{namespace}": Description(
                summary: "Export a namespace with its signatures and proofs.",
                answers: [
                    Success(
                        status: 200, text: "One JSON object per line.",
                        content: ["application/x-ndjson": ["type": "string"]])
                ]),
            "GET /v1/openapi.json": json("Get this OpenAPI description."),
        ]
    }

    private static var ofServers: [String: Description] {
        [
            "GET /metrics": Description(
                summary: "Get metrics in the Prometheus text format.",
                answers: [
                    Success(
                        status: 200, text: "The metrics.",
                        content: ["text/plain": ["type": "string"]])
                ]),
            "GET /v1/peers": json("List the servers of the mesh.", reference("Peers")),
            "GET /v1/sites": json("List the sites, the least healthy first.", reference("Sites")),
            "GET /v1/partitions": json("List the centre's partitions.", reference("Partitions")),
            "GET /v1/status": json("Get the state and health of this server.", reference("Status")),
            "GET /v1/whoami": json("Get the caller's identity and grants.", reference("Caller")),
            "GET /v1/history": json(
                "Get the last hour of lag, writes and disk space.", reference("History")),
            "GET /v1/events": json("List this server's recent events.", reference("Events")),
            "POST /v1/ask/{server*}": json(
                "Get the diagnostics of another server.",
                ["anyOf": ["Status", "Why", "Discovery", "LogLines"].map(reference)]),
            "GET /v1/discovery": json("Get the state of peer discovery.", reference("Discovery")),
            "GET /v1/why/{subject*}": json(
                "Explain why a server, scope or address is not in sync.", reference("Why")),
            "POST /v1/leave": Description(
                summary: "Leave the mesh once another server has all of this server's data.",
                answers: [json(200, "The server has left.", schema: reference("Left"))]),
            "GET /v1/backup": Description(
                summary: "Download a backup of this server, including its keys.",
                answers: [
                    Success(
                        status: 200, text: "A tar archive.",
                        content: ["application/x-tar": ["type": "string", "format": "binary"]])
                ]),
            "POST /v1/sync": Description(
                summary: "Start an anti-entropy round with every peer now.",
                answers: [Success(status: 202, text: "The rounds have started.")]),
            "POST /v1/unlock/{server*}": Description(
                summary: "Release the escrowed key of a locked server.",
                answers: [
                    json(202, "The server receives the key at its next request.", schema: anything)
                ]),
        ]
    }

    private static func state(_ summary: String, _ bad: String) -> Description {
        let text: [String: Object] = ["text/plain": ["type": "string"]]
        return Description(
            summary: summary,
            answers: [
                Success(status: 200, text: "The check passed.", content: text),
                Success(status: 503, text: bad, content: text),
            ])
    }

    private static var ofApps: [String: Description] {
        [
            "GET /livez": state(
                "Check whether the server is alive.",
                "The server should be restarted. The body says why."),
            "GET /readyz": state(
                "Check whether the server is ready for clients.",
                "Clients should use another server. The body says why."),
            "GET /v1/servers": json(
                "List the servers of the site and their API addresses.",
                reference("Servers")),
            "GET /client.js": Description(
                summary:
                    "Get the browser client: a JavaScript module with failover, live lists and an offline write queue.",
                answers: [
                    Success(
                        status: 200, text: "The module.",
                        content: ["text/javascript": ["type": "string"]])
                ]),
            "POST /v1/session": Description(
                summary: "Store the token in a session cookie.", answers: [done]),
            "DELETE /v1/session": Description(
                summary: "Clear the session cookie.", answers: [done]),
            "GET /v1/tokens": json("List the tokens of a site, without their secrets."),
            "POST /v1/tokens": Description(
                summary: "Create a token.",
                body: [
                    "required": true,
                    "content": ["application/json": ["schema": reference("Token")]],
                ],
                answers: [
                    json(
                        201, "The token with its secret, which is returned only once.",
                        schema: reference("Token"))
                ]),
            "DELETE /v1/tokens/{name}": Description(
                summary: "Revoke a token on all servers of its site.", answers: [done]),
        ]
    }

    private static var ofTrust: [String: Description] {
        [
            "GET /v1/certificates": json("List all known certificates."),
            "GET /v1/certificates/{server*}": json("Get the certificates of a server."),
            "GET /v1/enrolments": json("List servers that are waiting for approval."),
            "POST /v1/enrolments": brought("Submit a signed approval."),
            "GET /v1/fleet-changes": json("List changes of groups and seeds, and their progress."),
            "POST /v1/fleet-changes": brought("Submit a signed change of groups or seeds."),
            "GET /v1/root": json("Get the root document."),
            "PUT /v1/root": brought("Submit the next version of the root document.", new: 202),
            "PUT /v1/secret": brought("Submit a new mesh secret.", new: 202),
            "GET /v1/revocations": json("List revocations."),
            "GET /v1/revocations/{server*}": json(
                "Preview which writes a revocation of a server would keep."),
            "POST /v1/revocations": brought("Submit a signed revocation."),
        ]
    }

    private static var ofContent: [String: Description] {
        let made = [json(201, "The release is published.", schema: anything)]
        return [
            "GET /v1/content": json("List content channels."),
            "GET /v1/content/manifests/{manifest}": bytes("Get a manifest."),
            "GET /v1/content/latest/{channel}": bytes("Get the latest release of a channel."),
            "GET /v1/content/releases/{channel}/{release}": bytes("Get a release."),
            "GET /v1/content/chunks/{manifest}": bytes("Download chunks."),
            "POST /v1/content/begin": brought(
                "Start publishing a release.",
                [json(200, "The chunks that the server lacks.", schema: anything)]),
            "POST /v1/content/chunks/{manifest}": brought("Upload chunks.", [done]),
            "POST /v1/content/commit": brought("Publish an uploaded release.", made),
            "POST /v1/content/rollback/{channel}": Description(
                summary: "Roll back to the previous release.", answers: made),
            "POST /v1/content/verify/{channel}": json("Verify every chunk of a channel."),
            "POST /v1/content/prune/{channel}": json("Remove a channel's old releases from disk."),
        ]
    }
}
