// SPDX-License-Identifier: Apache-2.0

/// The failures that `ContentExchange` counts. The raw values are released metric names, in which
/// "answer" is a response, "lacking" is missing, and "wrong" is a hash mismatch.
package enum ContentEvent: String, CaseIterable, Sendable {
    case answerLacking = "content_answer_lacking"
    case answerLate = "content_answer_late"
    case answerUnasked = "content_answer_unasked"
    case baseLacking = "content_base_lacking"
    case chunkLacking = "content_chunk_lacking"
    case chunkUnwritable = "content_chunk_unwritable"
    case chunkWrong = "content_chunk_wrong"
    case late = "content_late"
    case malformed = "content_malformed"
    case manifestWrong = "content_manifest_wrong"
    case offerOverLimit = "content_offer_over_limit"
    case requestRefused = "content_request_refused"
}
