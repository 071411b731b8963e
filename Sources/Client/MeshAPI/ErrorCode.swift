// SPDX-License-Identifier: Apache-2.0

/// The error codes of the HTTP API. `entry` describes each.
///
/// A `Problem`'s `code` is stable, so programs can rely on it. Its `detail` may change.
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
    /// The log position of a write is invalid.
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
    /// The list of chunk indexes of a content release is invalid. This is unrelated to `badPlace`.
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
    /// The namespace's merge kind, such as register or counter, does not support the operation.
    case wrongMerge = "wrong_merge"
    case lockLost = "lock_lost"
    case counterFull = "counter_full"
    /// A decrement could take a bounded counter below zero.
    case floor
    /// Several servers have the given name.
    case ambiguous
    /// The server cannot leave the mesh yet, because no other server has all of its data.
    case notHandedOver = "not_handed_over"
    /// The server is reachable, so its rights (shares of bounded counters) cannot be released.
    case rightsInUse = "rights_in_use"
    /// A content release with the same or a higher number already exists.
    case notNewer = "not_newer"
    /// Some chunks of a content release have not been uploaded yet.
    case incomplete
    case policyConflict = "policy_conflict"
    case changeConflict = "change_conflict"
    case cursorGone = "cursor_gone"
    case preconditionFailed = "precondition_failed"
    case tooLarge = "too_large"
    /// The request exceeds a limit, such as that on the writes in a batch.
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
    case bundleRefused = "bundle_refused"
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
    /// The server is waiting for the key of its encrypted storage.
    case locked
    case unanswered
    case partitionUnavailable = "partition_unavailable"
    /// The server is new, and has never reached the centre or is still receiving the records.
    case notFilled = "not_filled"
    /// The server is restored or repairing corrupt data, and waits for a peer.
    case damaged
    case storage
    case diskFull = "disk_full"

    /// What remains of a failed request: the side effect that it may have had.
    public enum Remains: Sendable {
        /// Nothing has changed.
        case nothing
        /// The write may or may not have been stored.
        case unknown
    }

    /// Retry advice: whether and when to send the request again.
    public enum Again: Sendable {
        /// Only with a changed request.
        case changed
        /// Unchanged, after a pause. A write must keep its `Idempotency-Key`.
        case same
        /// Later, because what is missing may still arrive.
        case later
        /// After an operator has intervened.
        case operators
    }

    /// The description of an error code.
    public struct Entry: Sendable {
        /// The HTTP status.
        public let status: Int
        /// A short summary of the error.
        public let title: String
        /// An explanation of the error.
        public let meaning: String
        /// The effect that the request may have had.
        public let remains: Remains
        /// Whether and when to retry.
        public let again: Again

        init(
            _ status: Int, _ title: String, meaning: String, remains: Remains = .nothing,
            again: Again = .changed
        ) {
            (self.status, self.title, self.meaning) = (status, title, meaning)
            (self.remains, self.again) = (remains, again)
        }
    }

    /// The code's status, meaning and retry advice.
    public var entry: Entry {
        guard let entry = ErrorCatalog.entries[self] else {
            preconditionFailure("\(rawValue) is missing from ErrorCatalog")
        }
        return entry
    }
}
