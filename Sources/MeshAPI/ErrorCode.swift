// SPDX-License-Identifier: Apache-2.0

/// What can be wrong with a request: the one table of it.
///
/// `code` of a `Problem` is for programs and never changes; its `detail` is for people, and may.
public enum ErrorCode: String, CaseIterable, Sendable {
    case badRequest = "bad_request"
    case badHost = "bad_host"
    case badPath = "bad_path"
    case badQuery = "bad_query"
    case unknownParameter = "unknown_parameter"
    case repeatedParameter = "repeated_parameter"
    case badLength = "bad_length"
    case badJSON = "bad_json"
    case badKey = "bad_key"
    case badBody = "bad_body"
    case badOp = "bad_op"
    case badContentType = "bad_content_type"
    case badCondition = "bad_condition"
    case badIfMatch = "bad_if_match"
    case badIfNoneMatch = "bad_if_none_match"
    case badIdempotencyKey = "bad_idempotency_key"
    case idempotencyKeyNeeded = "idempotency_key_needed"
    case badFields = "bad_fields"
    case badAmount = "bad_amount"
    case badAck = "bad_ack"
    case badWait = "bad_wait"
    case badPlace = "bad_place"
    case badAfter = "bad_after"
    case badLimit = "bad_limit"
    case badSiblings = "bad_siblings"
    case badFollow = "bad_follow"
    case badValues = "bad_values"
    case badCursor = "bad_cursor"
    case badSince = "bad_since"
    case badSite = "bad_site"
    case badScope = "bad_scope"
    case badNamespace = "bad_namespace"
    case badSubject = "bad_subject"
    case badToken = "bad_token"
    case badSelector = "bad_selector"
    case badIndex = "bad_index"
    case needsIndex = "needs_index"
    case badSchema = "bad_schema"
    case schemaViolated = "schema_violated"
    case badManifest = "bad_manifest"
    case badPlaces = "bad_places"
    case badRelease = "bad_release"
    case badPublication = "bad_publication"
    case unauthorised
    case forbidden
    case hostRefused = "host_refused"
    case originRefused = "origin_refused"
    case notGranted = "not_granted"
    case revoked
    case notFound = "not_found"
    case unknownNamespace = "unknown_namespace"
    case unknownContent = "unknown_content"
    case methodRefused = "method"
    case tooSlow = "too_slow"
    case exists
    case wrongMerge = "wrong_merge"
    case counterFull = "counter_full"
    case floor
    case ambiguous
    case notHandedOver = "not_handed_over"
    case notNewer = "not_newer"
    case incomplete
    case cursorGone = "cursor_gone"
    case preconditionFailed = "precondition_failed"
    case tooLarge = "too_large"
    case limit
    case targetTooLong = "target_too_long"
    case encodingRefused = "encoding_refused"
    case patchTypeRefused = "patch_type_refused"
    case idempotencyMismatch = "idempotency_mismatch"
    case policyRefused = "policy_refused"
    case approvalRefused = "approval_refused"
    case revocationRefused = "revocation_refused"
    case rootRefused = "root_refused"
    case secretRefused = "secret_refused"
    case releaseRefused = "release_refused"
    case headTooLarge = "head_too_large"
    case internalError = "internal"
    case busy
    case tooManyFeeds = "too_many_feeds"
    case indexIncomplete = "index_incomplete"
    case leaving
    case unanswered
    case damaged
    case storage
    case diskFull = "disk_full"

    /// What of the request has come about all the same.
    public enum Remains: Sendable {
        /// The state is as it was.
        case nothing
        /// A write may be durable, or not.
        case unknown
    }

    /// Whether to ask again.
    public enum Again: Sendable {
        /// Not as it is: something in it has to change.
        case changed
        /// The same request, after a pause, a write under the same `Idempotency-Key`.
        case same
        /// Later: what is missing may still come.
        case later
        /// Once an operator has done something.
        case operators
    }

    /// What one line of the table says.
    public struct Entry: Sendable {
        /// The status of HTTP.
        public let status: Int
        /// What is wrong, in general.
        public let title: String
        /// What is wrong, in a sentence.
        public let meaning: String
        /// What of the request has come about.
        public let remains: Remains
        /// Whether to ask again.
        public let again: Again

        fileprivate init(
            _ status: Int, _ title: String, meaning: String, remains: Remains = .nothing,
            again: Again = .changed
        ) {
            (self.status, self.title, self.meaning) = (status, title, meaning)
            (self.remains, self.again) = (remains, again)
        }
    }

    /// What the code says.
    public var entry: Entry {
        guard let entry = Self.entries[self] else {
            preconditionFailure("\(rawValue) has no line in the table")
        }
        return entry
    }

    private static let entries: [ErrorCode: Entry] = [
        .badRequest: Entry(400, "Bad request", meaning: "The bytes are no HTTP/1.1."),
        .badHost: Entry(
            400, "Bad request", meaning: "The request has no field `Host`, or several."),
        .badPath: Entry(400, "Bad request", meaning: "A part of the path cannot be read."),
        .badQuery: Entry(400, "Bad request", meaning: "A parameter is not percent-encoded UTF-8."),
        .unknownParameter: Entry(
            400, "Bad request",
            meaning: "The route does not know a parameter; `detail` names those that it knows."),
        .repeatedParameter: Entry(400, "Bad request", meaning: "A parameter stands twice."),
        .badLength: Entry(400, "Bad request", meaning: "The length of the body cannot be read."),
        .badJSON: Entry(
            400, "Bad request",
            meaning:
                "The body, or a value whose type is JSON, is no JSON or of another shape; `detail` names the byte."
        ),
        .badKey: Entry(
            400, "Bad request",
            meaning: "The key is empty, too long, percent-encoded twice or not UTF-8."),
        .badBody: Entry(
            400, "Bad request", meaning: "A write of a batch has no value, or more than one."),
        .badOp: Entry(
            400, "Bad request", meaning: "A write of a batch is none of those that a batch takes."),
        .badContentType: Entry(
            400, "Bad request", meaning: "The type of a value is too long or not ASCII."),
        .badCondition: Entry(
            400, "Bad request", meaning: "A write has two conditions that exclude each other."),
        .badIfMatch: Entry(
            400, "Bad request", meaning: "`If-Match` is no list of entity tags, and not `*`."),
        .badIfNoneMatch: Entry(
            400, "Bad request", meaning: "`If-None-Match` is no list of entity tags, and not `*`."),
        .badIdempotencyKey: Entry(
            400, "Bad request", meaning: "An `Idempotency-Key` has 1 to 128 bytes."),
        .idempotencyKeyNeeded: Entry(
            400, "Bad request",
            meaning:
                "An increment has no `Idempotency-Key`: a retry could not be told from another."),
        .badFields: Entry(
            400, "Bad request",
            meaning:
                "A value of a namespace of fields is no JSON object, or a name in it is empty or too long."
        ),
        .badAmount: Entry(
            400, "Bad request", meaning: "An increment is 0, or beyond what a counter holds."),
        .badAck: Entry(
            400, "Bad request",
            meaning: "`ack` is not `local`, `central`, or `site:1` to `site:16`."),
        .badWait: Entry(
            400, "Bad request", meaning: "`wait` is not `0ms` to `30000ms`, or `0s` to `30s`."),
        .badPlace: Entry(400, "Bad request", meaning: "The path names no write of this server."),
        .badAfter: Entry(400, "Bad request", meaning: "`after` is no key."),
        .badLimit: Entry(400, "Bad request", meaning: "`limit` is not 1 to 1000."),
        .badSiblings: Entry(
            400, "Bad request", meaning: "`siblings` is neither `shown` nor `all`."),
        .badFollow: Entry(400, "Bad request", meaning: "`follow` is neither `true` nor `false`."),
        .badValues: Entry(400, "Bad request", meaning: "`values` is neither `true` nor `false`."),
        .badCursor: Entry(400, "Bad request", meaning: "`since` or `Last-Event-ID` is no cursor."),
        .badSince: Entry(400, "Bad request", meaning: "`since` is no time."),
        .badSite: Entry(400, "Bad request", meaning: "`site` is no name of a site."),
        .badScope: Entry(
            400, "Bad request", meaning: "The path names no scope, such as `orders@site/s12`."),
        .badNamespace: Entry(400, "Bad request", meaning: "The name is none for a namespace."),
        .badSubject: Entry(400, "Bad request", meaning: "The path names no server."),
        .badToken: Entry(400, "Bad request", meaning: "A token has a name and grants."),
        .badManifest: Entry(400, "Bad request", meaning: "The path names no manifest."),
        .badPlaces: Entry(400, "Bad request", meaning: "`places` names no chunks."),
        .badRelease: Entry(400, "Bad request", meaning: "The path names no release."),
        .badPublication: Entry(
            400, "Bad request", meaning: "The body is not a release and its manifest."),
        .unauthorised: Entry(
            401, "Not authorised",
            meaning: "No valid token came with the request, or it was taken back."),
        .forbidden: Entry(
            403, "Not allowed",
            meaning: "The token, or the place that the request comes from, does not allow this."),
        .hostRefused: Entry(
            403, "Host refused", meaning: "The request names a host that this server is not."),
        .originRefused: Entry(
            403, "Origin refused",
            meaning: "A page of another origin asks, which `http.origins` does not name."),
        .notGranted: Entry(
            403, "Not granted",
            meaning:
                "This server's certificate, or the namespace's policy, does not allow the write."),
        .revoked: Entry(
            403, "Revoked", meaning: "This server was revoked.", remains: .nothing,
            again: .operators),
        .notFound: Entry(
            404, "Not found", meaning: "Nothing is at this path, or no value is under this key.",
            remains: .nothing,
            again: .later),
        .unknownNamespace: Entry(
            404, "Unknown namespace", meaning: "No policy of this namespace has come here yet.",
            remains: .nothing,
            again: .later),
        .unknownContent: Entry(
            404, "Unknown content", meaning: "The channel or release is not known here.",
            remains: .nothing, again: .later),
        .methodRefused: Entry(
            405, "Method not allowed",
            meaning: "The path is there, but not by this method; `Allow` names those that it takes."
        ),
        .tooSlow: Entry(
            408, "Too slow", meaning: "The body did not come in time.", remains: .nothing,
            again: .same),
        .exists: Entry(
            409, "Already there",
            meaning: "A log's key is written already, or something newer is there."),
        .wrongMerge: Entry(
            409, "Wrong kind of write",
            meaning:
                "The namespace merges in a way that does not take such a write; `detail` says which."
        ),
        .counterFull: Entry(
            409, "Counter full",
            meaning: "The counter would pass what a counter holds, 2⁵³ − 1 either way."),
        .floor: Entry(
            409, "Not enough left",
            meaning:
                "An increment with a floor takes more than is left, or than this server and those that it reaches may take; `detail` says which.",
            remains: .nothing, again: .later
        ),
        .ambiguous: Entry(
            409, "Ambiguous", meaning: "Several servers have this name; `detail` lists them."),
        .notHandedOver: Entry(
            409, "Not handed over", meaning: "No other server holds all that this one does.",
            remains: .nothing,
            again: .later),
        .notNewer: Entry(
            409, "Not newer", meaning: "A release with this number, or a higher one, stands."),
        .incomplete: Entry(
            409, "Incomplete", meaning: "Chunks of the release are still to be sent."),
        .cursorGone: Entry(
            410, "Cursor gone",
            meaning:
                "The cursor is of another server or of an earlier database: list the records, then follow without one."
        ),
        .preconditionFailed: Entry(
            412, "Precondition failed",
            meaning:
                "The key is in another state than the condition says: read it, and decide again."),
        .tooLarge: Entry(413, "Too large", meaning: "The body is larger than the route takes."),
        .limit: Entry(413, "Over a limit", meaning: "A limit of records or batches is passed."),
        .targetTooLong: Entry(414, "Target too long", meaning: "Path and query are too long."),
        .encodingRefused: Entry(
            415, "Encoding refused", meaning: "Compressed bodies are not taken."),
        .patchTypeRefused: Entry(
            415, "Type refused", meaning: "A patch is of type `application/merge-patch+json`."),
        .idempotencyMismatch: Entry(
            422, "Idempotency key reused", meaning: "Another request had this `Idempotency-Key`."),
        .policyRefused: Entry(
            422, "Policy refused", meaning: "The policy proves nothing to this server."),
        .approvalRefused: Entry(
            422, "Approval refused", meaning: "The approval proves nothing to this server."),
        .revocationRefused: Entry(
            422, "Revocation refused", meaning: "The revocation proves nothing to this server."),
        .rootRefused: Entry(
            422, "Root document refused",
            meaning: "The root document proves nothing to this server."),
        .secretRefused: Entry(
            422, "Secret refused",
            meaning: "The change of the secret proves nothing to this server."),
        .releaseRefused: Entry(
            422, "Release refused", meaning: "The release proves nothing to this server."),
        .headTooLarge: Entry(
            431, "Head too large", meaning: "The fields of the head are too large."),
        .internalError: Entry(
            500, "Internal error", meaning: "The server could not answer; its log may say why.",
            remains: .unknown,
            again: .same),
        .busy: Entry(
            503, "Too busy", meaning: "Too much is on its way already.", remains: .nothing,
            again: .same),
        .tooManyFeeds: Entry(
            503, "Too many feeds", meaning: "Too many feeds are open.", remains: .nothing,
            again: .same),
        .badSelector: Entry(
            400, "Bad request",
            meaning: "A question to records cannot be read; `detail` says what of it."),
        .badIndex: Entry(400, "Bad request", meaning: "The definition of an index cannot be read."),
        .needsIndex: Entry(
            400, "No index",
            meaning: "No index answers the question; `detail` names the fields that lack one.",
            remains: .nothing, again: .operators),
        .badSchema: Entry(
            400, "Bad request",
            meaning: "The schema of a namespace cannot be read, or asks what is not checked."
        ),
        .schemaViolated: Entry(
            422, "Value refused", meaning: "The value is not as the namespace's schema has it."),
        .indexIncomplete: Entry(
            503, "Index incomplete", meaning: "An index is being built for the question.",
            remains: .nothing, again: .same),
        .unanswered: Entry(
            504, "Not answered", meaning: "Another server was asked, and did not answer in time.",
            remains: .nothing,
            again: .same),
        .leaving: Entry(
            503, "This server leaves",
            meaning:
                "The server leaves the mesh and takes no more writes: ask another of the site.",
            remains: .nothing, again: .operators),
        .damaged: Entry(
            503, "Being mended", meaning: "A file has changed on the disk, and is fetched anew.",
            remains: .nothing,
            again: .same),
        .storage: Entry(
            503, "Storage failed", meaning: "The disk failed, or the server ends.",
            remains: .unknown, again: .same),
        .diskFull: Entry(
            507, "Disk full",
            meaning: "The disk has no room for the write. What is there can be read.",
            remains: .nothing, again: .operators),
    ]
}

extension Problem {
    /// Something that is wrong, with what it is here.
    public init(_ code: ErrorCode, _ detail: String) {
        let entry = code.entry
        self.init(code: code.rawValue, title: entry.title, status: entry.status, detail: detail)
    }

    /// The same, of a part of what was asked.
    public func inside(_ part: String) -> Problem {
        Problem(code: code, title: title, status: status, detail: "\(part): \(detail)")
    }
}
