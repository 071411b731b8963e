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
    case badRetry = "bad_retry"
    case badSeries = "bad_series"
    case badOrigin = "bad_origin"
    case badTTL = "bad_ttl"
    case badSince = "bad_since"
    case badSite = "bad_site"
    case badScope = "bad_scope"
    case badNamespace = "bad_namespace"
    case badSubject = "bad_subject"
    case badToken = "bad_token"
    case badSelector = "bad_selector"
    case badIndex = "bad_index"
    case needsIndex = "needs_index"
    case partitionRequired = "partition_required"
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
    case rightsInUse = "rights_in_use"
    case notNewer = "not_newer"
    case incomplete
    case policyConflict = "policy_conflict"
    case cursorGone = "cursor_gone"
    case preconditionFailed = "precondition_failed"
    case tooLarge = "too_large"
    case limit
    case targetTooLong = "target_too_long"
    case encodingRefused = "encoding_refused"
    case patchTypeRefused = "patch_type_refused"
    case idempotencyMismatch = "idempotency_mismatch"
    case policyRefused = "policy_refused"
    case erasureRefused = "erasure_refused"
    case approvalRefused = "approval_refused"
    case revocationRefused = "revocation_refused"
    case rootRefused = "root_refused"
    case fleetChangeRefused = "fleet_change_refused"
    case secretRefused = "secret_refused"
    case unlockRefused = "unlock_refused"
    case releaseRefused = "release_refused"
    case rateLimited = "rate_limited"
    case headTooLarge = "head_too_large"
    case internalError = "internal"
    case notImplemented = "not_implemented"
    case outcomeUnknown = "outcome_unknown"
    case busy
    case tooManyFeeds = "too_many_feeds"
    case indexIncomplete = "index_incomplete"
    case leaving
    case locked
    case unanswered
    case partitionUnavailable = "partition_unavailable"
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

        init(
            _ status: Int, _ title: String, meaning: String, remains: Remains = .nothing,
            again: Again = .changed
        ) {
            (self.status, self.title, self.meaning) = (status, title, meaning)
            (self.remains, self.again) = (remains, again)
        }
    }

    /// What the code says.
    public var entry: Entry {
        guard let entry = ErrorCatalog.entries[self] else {
            preconditionFailure("\(rawValue) has no line in the table")
        }
        return entry
    }
}
