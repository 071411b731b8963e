// SPDX-License-Identifier: Apache-2.0

/// The events that `ContentExchange` counts while it transfers files. The raw values are released
/// metric names, in which "wrong" means a hash mismatch.
package enum ContentEvent: String, CaseIterable, Sendable {
    /// A peer could not supply the requested chunks or manifest.
    case answerLacking = "content_answer_lacking"
    /// A request timed out, or its response was no longer needed.
    case answerLate = "content_answer_late"
    /// A response matched no pending request.
    case answerUnasked = "content_answer_unasked"
    /// The local data on which a patch is based is damaged or gone.
    case baseLacking = "content_base_lacking"
    /// This server lacks a requested chunk, or the chunks do not fit into one response.
    case chunkLacking = "content_chunk_lacking"
    case chunkUnwritable = "content_chunk_unwritable"
    case chunkWrong = "content_chunk_wrong"
    case deltaComputed = "content_delta_computed"
    /// This server declined a delta, because its cache or the link's queue was full.
    case deltaOverLimit = "content_delta_over_limit"
    /// A peer supplied no patch that is smaller than the data.
    case deltaUnavailable = "content_delta_unavailable"
    case deltaWrong = "content_delta_wrong"
    /// A message arrived after its link had closed.
    case late = "content_late"
    case malformed = "content_malformed"
    case manifestWrong = "content_manifest_wrong"
    case offerOverLimit = "content_offer_over_limit"
    case requestRefused = "content_request_refused"
}
