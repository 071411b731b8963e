// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication

/// Stores fences. A fence is a server's promise never to apply a request, which lets another server
/// refuse that request for good.
///
/// A fence is stored as an idempotency entry, marked with `!`, and counts towards the limit on
/// entries for other servers' requests. Fences and writes run in the same serial transactions, so a
/// server either applies a request or confirms its fence, whichever comes first.
enum FenceTable {
    static func entryKey(_ request: [UInt8], _ fingerprint: RequestFingerprint) -> String {
        IdempotencyEntry.neighbourPrefix + "!" + Hex.encode(request + fingerprint.field.bytes)
    }

    static func addReads(of fence: RequestFence, to reads: inout ReadSet) {
        reads.idempotencyEntries.formUnion(appliedEntryKeys(of: fence))
        reads.idempotencyEntries.insert(entryKey(fence.requestID, fence.fingerprint))
    }

    /// - Returns: false if this server knows of an applied attempt, or may have forgotten one.
    static func store(_ fence: RequestFence, missing: MissingRecords, in work: inout Workspace)
        -> Bool
    {
        if fence.scopes.contains(where: missing.mayAffect) { return false }
        for key in appliedEntryKeys(of: fence) {
            guard let entry = work.idempotencyEntry(key) else { continue }
            // An entry of release 0.1.0 has no fingerprint, so it may be of this request.
            let applied: RequestFingerprint = entry.attempts?.fingerprint ?? fence.fingerprint
            if applied == fence.fingerprint || applied == .keyOnly { return false }
        }
        let key: String = entryKey(fence.requestID, fence.fingerprint)
        if work.idempotencyEntry(key) == nil {
            // An entry has no field for the reason, so store the reason as a receipt's value.
            let reason = Receipt(
                dot: nil, live: [], isNew: false, value: Int64(fence.reason.rawValue))
            work.storeIdempotencyEntry(
                key, IdempotencyEntry(requestHash: .zero, receipts: [reason]))
        }
        return true
    }

    static func reason(against request: RequestIdentity, in work: Workspace) -> RequestFence.Reason?
    {
        guard let value = work.idempotencyEntry(request.fenceKey)?.receipts.first?.value else {
            return nil
        }
        return RequestFence.Reason(rawValue: UInt8(clamping: value))
    }

    private static func appliedEntryKeys(of fence: RequestFence) -> [String] {
        fence.scopes.flatMap { RequestIdentity.appliedKeys(fence.requestID, in: $0) }
    }
}

extension WriteRequest {
    /// Returns nil for a request without an idempotency key. The fence covers only this content,
    /// so that a key-only request that was refused can be tried with other writes.
    package func fence(for reason: RequestFence.Reason) -> RequestFence? {
        guard let identity else { return nil }
        return RequestFence(
            requestID: identity.id, fingerprint: RequestFingerprint(of: identity.contentHash),
            reason: reason,
            scopes: ([first] + others).map(\.scope))
    }
}
