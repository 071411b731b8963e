// SPDX-License-Identifier: Apache-2.0

/// The status, title and meaning of every error code.
///
/// `remains` is the effect that the failed request may have had, and `again` says when to retry.
enum ErrorCatalog {
    typealias Entry = ErrorCode.Entry

    static let entries: [ErrorCode: Entry] = [
        .badRequest: badRequest(
            "The request is not valid HTTP/1.1, or is a change with an unknown `Mesh-` header."),
        .badHost: badRequest("The `Host` header is missing or repeated."),
        .badPath: badRequest("A path segment is malformed."),
        .badQuery: badRequest("A query parameter is not percent-encoded UTF-8."),
        .unknownParameter: badRequest(
            "A query parameter is unknown; `detail` lists the valid ones."),
        .repeatedParameter: badRequest("A query parameter is repeated."),
        .badLength: badRequest("The declared length of the body is invalid."),
        .badJSON: badRequest(
            "The body or a JSON value is malformed or has the wrong structure; `detail` gives the byte offset."
        ),
        .badKey: badRequest("The key is empty, too long, percent-encoded twice or not UTF-8."),
        .badBody: badRequest(
            "A write in a batch has no value or more than one, or a `DELETE` has a body."),
        .badOp: badRequest("A write in a batch has an unknown `op`."),
        .badContentType: badRequest("The content type is too long or not ASCII."),
        .badCondition: badRequest(
            "Conditions are malformed or mutually exclusive, or the route supports none."),
        .badIfMatch: badRequest("`If-Match` must be `*` or a list of entity tags."),
        .badIfNoneMatch: badRequest("`If-None-Match` must be `*` or a list of entity tags."),
        .badIdempotencyKey: badRequest(
            "`Idempotency-Key` must have 1 to 128 bytes, and `Mesh-Idempotency` must be `key`."),
        .idempotencyKeyNeeded: badRequest(
            "An increment, a `series`, `Mesh-Retry` or `Mesh-Idempotency` needs an `Idempotency-Key`, so that a retry counts only once."
        ),
        .badFields: badRequest(
            "A value in a `fields` namespace is not a JSON object, or a field name is empty or too long."
        ),
        .badAmount: badRequest("The increment is 0 without `holder`, or is out of range."),
        .badAck: badRequest(
            "`ack` must be `local`, `central`, `site:1` to `site:16`, or `delivered` for the records of one site."
        ),
        .badWait: badRequest("`wait` must be `0ms` to `30000ms`, or `0s` to `30s`."),
        .badPlace: badRequest("The path does not identify a write of this server."),
        .badAfter: badRequest("`after` is not a valid key."),
        .badLimit: badRequest("`limit` must be 1 to 1000."),
        .badSiblings: badRequest("`siblings` must be `shown` or `all`."),
        .badFollow: badRequest("`follow` must be `true` or `false`."),
        .badValues: badRequest("`values` must be `true` or `false`."),
        .badCursor: badRequest("`since`, `Last-Event-ID` or `progress` is malformed."),
        .badRetry: badRequest("`Mesh-Retry` must be `true` or `false`."),
        .badSeries: badRequest("`series` is not a valid name, or the write is not a put."),
        .badOrigin: badRequest("`Mesh-Origin` is not a valid name."),
        .badTTL: badRequest("`ttl` is invalid, or not allowed for this write."),
        .badSince: badRequest("`since` is not a valid time."),
        .badSite: badRequest(
            "`site` is invalid, contradicts the batch, or is missing from a write at the centre."),
        .badScope: badRequest("The scope is invalid; a valid example is `orders@site/s12`."),
        .badNamespace: badRequest("The namespace name is invalid."),
        .badSubject: badRequest("The server name or ID is invalid."),
        .badToken: badRequest("The token's name or permissions are missing or invalid."),
        .badManifest: badRequest("The manifest ID is invalid."),
        .badPlaces: badRequest("`places` is not a valid list of chunk indexes."),
        .badRelease: badRequest("The release number is invalid."),
        .badPublication: badRequest("The body is not a release followed by its manifest."),
        .unauthorised: Entry(
            401, "Not authorised",
            meaning: "The token is missing, invalid, expired or revoked."),
        .forbidden: Entry(
            403, "Not allowed",
            meaning: "The token or the client's address does not permit this request."),
        .hostRefused: Entry(
            403, "Host refused",
            meaning: "The `Host` header is not a name of this server; see `http.hosts`."),
        .originRefused: Entry(
            403, "Origin refused",
            meaning: "The request's origin is not listed in `http.origins`."),
        .notGranted: Entry(
            403, "Not granted",
            meaning:
                "This server's certificate or the namespace's policy forbids the write."),
        .revoked: Entry(
            403, "Revoked", meaning: "This server was revoked.",
            again: .operators),
        .notFound: Entry(
            404, "Not found", meaning: "The path does not exist, or the key has no value.",
            again: .later),
        .unknownNamespace: Entry(
            404, "Unknown namespace",
            meaning: "The namespace does not exist, or its policy has not reached this server yet.",
            again: .later),
        .unknownContent: Entry(
            404, "Unknown content", meaning: "The channel or release is unknown to this server.",
            again: .later),
        .methodRefused: Entry(
            405, "Method not allowed",
            meaning: "The path does not support this method; `Allow` lists the supported ones."
        ),
        .tooSlow: Entry(
            408, "Request timeout", meaning: "The request body did not arrive in time.",
            again: .same),
        .exists: Entry(
            409, "Already exists",
            meaning: "The key of a log already has an entry, or a newer item already exists."),
        .wrongMerge: Entry(
            409, "Wrong kind of write",
            meaning:
                "The namespace's merge kind does not support this operation; `detail` names the kind."
        ),
        .lockLost: Entry(
            409, "Lock lost",
            meaning: "Another writer has stored a higher number than the `Mesh-Fencing-Token`."),
        .counterFull: Entry(
            409, "Counter overflow",
            meaning: "The counter would leave its range of ±(2⁵³ − 1)."),
        .floor: Entry(
            409, "Not enough left",
            meaning:
                "A decrement with a floor exceeds the remaining amount."
        ),
        .ambiguous: Entry(
            409, "Ambiguous", meaning: "Several servers have this name; `detail` lists them."),
        .rightsInUse: Entry(
            409, "Rights in use",
            meaning: "The server is reachable, so its counter rights cannot be released."),
        .notHandedOver: Entry(
            409, "Handoff incomplete",
            meaning: "No other server has all of this server's data yet.",
            again: .later),
        .notNewer: Entry(
            409, "Not newer", meaning: "A release with the same or a higher number already exists."),
        .incomplete: Entry(
            409, "Incomplete", meaning: "Some chunks of the release have not been uploaded yet."),
        .cursorGone: Entry(
            410, "Cursor gone",
            meaning:
                "The cursor belongs to another server or an earlier database. List the records again, then follow the feed without it."
        ),
        .preconditionFailed: Entry(
            412, "Precondition failed",
            meaning:
                "The key's current version does not match the condition, a patched object has expired, or the token may change only its own records. Read it again before retrying."
        ),
        .tooLarge: Entry(
            413, "Too large", meaning: "The body exceeds the size limit of the route."),
        .limit: Entry(
            413, "Limit exceeded", meaning: "The request exceeds a limit on records or batches."),
        .targetTooLong: Entry(
            414, "URI too long", meaning: "The path and query string are too long."),
        .encodingRefused: Entry(
            415, "Unsupported encoding", meaning: "Compressed request bodies are not supported."),
        .patchTypeRefused: Entry(
            415, "Unsupported media type",
            meaning: "A patch must have the type `application/merge-patch+json`."),
        .idempotencyMismatch: Entry(
            422, "Idempotency key reused",
            meaning: "The `Idempotency-Key` was already used for a different request."),
        .policyRefused: Entry(
            422, "Policy refused", meaning: "The server could not verify the signed policy."),
        .erasureRefused: Entry(
            422, "Erasure refused",
            meaning: "The erasure's signature, time or selection of keys is invalid."),
        .fleetChangeRefused: Entry(
            422, "Fleet change refused", meaning: "The server could not verify the signed change."),
        .approvalRefused: Entry(
            422, "Approval refused", meaning: "The server could not verify the signed approval."),
        .revocationRefused: Entry(
            422, "Revocation refused", meaning: "The server could not verify the signed revocation."
        ),
        .bundleRefused: Entry(
            422, "Bundle refused",
            meaning: "The bundle is truncated, altered, for another site, or from a revoked server."
        ),
        .rootRefused: Entry(
            422, "Root document refused",
            meaning: "The server could not verify the root document."),
        .secretRefused: Entry(
            422, "Secret refused",
            meaning: "The server could not verify the new mesh secret."),
        .unlockRefused: Entry(
            422, "Unlock refused",
            meaning:
                "The challenge or the code is mistyped or does not match, or the server may not be unlocked."
        ),
        .releaseRefused: Entry(
            422, "Release refused", meaning: "The server could not verify the signed release."),
        .policyConflict: Entry(
            409, "Policy conflict", meaning: "The new policy would hide or strand records."),
        .changeConflict: Entry(
            409, "Change conflict",
            meaning: "Another signed change came first. Read it, and sign a new one."),
        .rateLimited: Entry(
            429, "Too many requests",
            meaning: "The client exceeded `http.rate`, or the rate of a delegated token.",
            again: .same),
        .notImplemented: Entry(
            501, "Not implemented",
            meaning:
                "The transfer coding is not `chunked`, or the storage backend cannot make backups."
        ),
        .headTooLarge: Entry(
            431, "Headers too large", meaning: "The request headers are too large."),
        .internalError: Entry(
            500, "Internal error",
            meaning: "The server failed to handle the request; check its log.",
            remains: .unknown,
            again: .same),
        .outcomeUnknown: Entry(
            503, "Outcome unknown",
            meaning:
                "This attempt changed nothing, but an unreachable server holds the rights to the remaining amount, or another attempt may take effect.",
            remains: .unknown, again: .same),
        .busy: Entry(
            503, "Too busy", meaning: "The server has too many requests in progress.",
            again: .same),
        .tooManyFeeds: Entry(
            503, "Too many feeds", meaning: "Too many change feeds are open.",
            again: .same),
        .badSelector: badRequest("The query is invalid; `detail` says why."),
        .badIndex: badRequest("The index definition is invalid."),
        .needsIndex: Entry(
            400, "Index required",
            meaning: "No index covers the query; `detail` lists the missing fields.",
            again: .operators),
        .partitionRequired: Entry(
            400, "Partition required",
            meaning: "The SQL statement needs the sites of several shards; select one."),
        .badSchema: badRequest("The schema is invalid or uses an unsupported keyword."),
        .schemaViolated: Entry(
            422, "Schema violation", meaning: "The value does not match the namespace's schema."),
        .indexIncomplete: Entry(
            503, "Index incomplete",
            meaning: "The index that the query needs is still being built.",
            again: .same),
        .unanswered: Entry(
            504, "Peer timeout", meaning: "Another server did not respond in time.",
            again: .same),
        .partitionUnavailable: Entry(
            503, "Partition unavailable", meaning: "The request needs a shard that is down.",
            remains: .unknown, again: .same),
        .leaving: Entry(
            503, "Server leaving",
            meaning:
                "The server is leaving the mesh and accepts no writes. Use another server of the site.",
            again: .operators),
        .locked: Entry(
            503, "Server locked",
            meaning:
                "The server is waiting for its encryption key. Use another server of the site, or unlock it.",
            again: .same),
        .notFilled: Entry(
            503, "Server not filled yet",
            meaning:
                "This server is new, and has never reached the centre or is still receiving the records.",
            again: .same),
        .damaged: Entry(
            503, "Repair in progress",
            meaning:
                "This server is restored or repairing corrupt data, and waits for a peer.",
            again: .same),
        .storage: Entry(
            503, "Storage failed",
            meaning:
                "The disk failed, the database is unavailable, or the server is shutting down.",
            remains: .unknown, again: .same),
        .diskFull: Entry(
            507, "Disk full",
            meaning: "The disk has no space for the write. Reads still work.",
            again: .operators),
    ]

    private static func badRequest(_ meaning: String) -> Entry {
        Entry(400, "Bad request", meaning: meaning)
    }
}
