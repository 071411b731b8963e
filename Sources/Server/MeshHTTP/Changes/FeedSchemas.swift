// SPDX-License-Identifier: Apache-2.0

/// The schemas of the paged change feed. `life` is a writer generation (a period in which a server
/// appends to the same logs), and `places` are positions in those logs.
enum FeedSchemas {
    static let request: Schema = .namedObject(
        "FeedRequest",
        [
            "namespaces": .texts("Empty for all that the client may read."),
            "sites": .texts("Empty for all sites on the server."),
            "prefix": .text("Only keys with this prefix."),
            "follow": ["type": "boolean", "default": true],
            "start": ["type": "string", "enum": ["snapshot", "now"]],
            "reset": .flag("Send all current records again."),
            "erasures": .flag("Send every erasure as hashes, even one that was missed."),
            "keyed": .flag("With `erasures`, also send the keys that are being erased."),
            "progress": ["anyOf": [progress(entries: ["string"]), ["type": "null"]]],
        ], required: [], isClosed: true)

    static let page: Schema = .namedObject(
        "FeedPage",
        [
            "events": .list(event, "In the order of application."),
            "progress": progress(entries: ["string", "null"]),
            "caught_up": ["type": "boolean"],
            "expired": [
                "type": "object", "additionalProperties": ["type": "integer"],
                "description": "By scope, the log entries that expired before they were read.",
            ],
            "missed_removals": .texts("The scopes in which events about removed keys may be lost."),
            "missing": ShardSchemas.missing,
        ], required: ["events", "progress", "caught_up"])

    static let backlog: Schema = .namedObject(
        "FeedBacklog",
        [
            "v": .count("The version of the API."),
            "events": .count("An upper bound of the unread events."),
            "oldest_ms": .count("How long ago the oldest of them reached this server."),
        ], required: ["v", "events"])

    private static let event: Schema = .namedObject(
        "FeedEvent",
        [
            "type": [
                "type": "string",
                "enum": ["change", "reset", "complete", "retraction", "expiry", "erasure"],
            ],
            "id": .text("The same whenever this consumer receives this event."),
            "scope": .text("The scope."), "namespace": .text("The namespace of the scope."),
            "site": .text("The site of the scope."), "key": .text("The key."),
            "merge": .text("The merge kind."), "deleted": ["type": "boolean"],
            "content_type": .text("The media type of the value."),
            "text": .text("The value, if it is valid UTF-8."),
            "base64": .text("The value in Base64, if it is not valid UTF-8."),
            "expires": .text("When the key expires by its writer's clock, in RFC 3339."),
            "removal": .text("`expired` if the key was deleted because its ttl had passed."),
            "etag": .text("The entity tag of the key."),
            "siblings": .count("The number of other concurrent versions of the key."),
            "author": .text("The server that wrote it, or that was revoked."),
            "life": .text("That server's writer generation, in decimal digits."),
            "sequence": .count("The sequence number, or the last valid one."),
            "writer": .text("The name of the token that wrote it, if any."),
            "written_ms": .count("The time of the write, in milliseconds since 1970."),
            "numbers": RecordSchemas.numbers,
            "origin": .text("The `Mesh-Origin` of the write."), "erased": erased,
        ], required: ["type", "id", "scope", "namespace"])

    private static let erased: Schema = .namedObject(
        "ErasedRecords",
        [
            "domain": .text("The start of each hash's input, in hexadecimal."),
            "salt": .text("The bytes that precede the key in that input, in hexadecimal."),
            "targets": .list(erasedKey, "The erased keys."),
            "before_ms": .count("Records written up to this time are erased."),
            "places": .list(position, "Records up to these are erased, whatever their time."),
        ], required: ["domain", "salt", "targets", "before_ms", "places"])

    private static let erasedKey: Schema = .object(
        [
            "hash": .text("The BLAKE2b-256 hash, in hexadecimal."),
            "prefix": .count("How many bytes of a key are hashed; absent for all."),
        ], required: ["hash"])

    private static let position: Schema = .object(
        [
            "author": .text("The server."), "life": .text("Its writer generation."),
            "sequence": .count("The last erased sequence number."),
        ], required: ["author", "life", "sequence"])

    private static func progress(entries types: JSONNode) -> Schema {
        let entries: Schema = ["type": "object", "additionalProperties": ["type": types]]
        return .object(
            [
                "cursor": ["type": ["string", "null"], "description": "That of the last page."],
                "scopes": [
                    "type": "object", "additionalProperties": entries,
                    "description": "Opaque entries by scope. In a page, null removes an entry.",
                ],
            ], required: [], isClosed: true)
    }
}
