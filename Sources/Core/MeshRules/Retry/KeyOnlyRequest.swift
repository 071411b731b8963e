// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// The rules for a request that its idempotency key alone identifies, so that its attempts may
/// differ in their values, their order and their keys.
///
/// Other idempotency entries cover one scope. Such a request also has a *shape entry* for all its
/// scopes, with which a server recognises an attempt that writes to other ones.
enum KeyOnlyRequest {
    static func entryKeys(_ id: [UInt8]) -> [String] { [ownKey(id), neighbourKey(id)] }

    private static func ownKey(_ id: [UInt8]) -> String { Hex.encode(id) + " *" }

    private static func neighbourKey(_ id: [UInt8]) -> String {
        IdempotencyEntry.neighbourPrefix + ownKey(id)
    }

    /// Stores the shape entry of an attempt at this server.
    static func store(
        _ identity: RequestIdentity, at dot: Dot?, attempts: RequestAttempts?,
        in work: inout Workspace
    ) {
        guard let shape = identity.shape else { return }
        work.storeIdempotencyEntry(ownKey(identity.id), entry(shape, at: dot, attempts: attempts))
    }

    /// Stores the shape entries of a neighbour's commit.
    ///
    /// - Returns: How many of its requests wrote other keys in another attempt.
    static func storeAll(of admitted: AdmittedCommit, in work: inout Workspace) -> Int {
        var differing: Set<[UInt8]> = []
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            guard let shape = RequestShape(record.extensions),
                let id = RequestInfo(record.extensions)?.id
            else { continue }
            if !entries(of: id, unlike: shape, in: work).isEmpty { differing.insert(id) }
            guard work.idempotencyEntry(neighbourKey(id)) == nil else { continue }
            let dot = Dot(author: admitted.commit.header.author, sequence: sequence)
            work.storeIdempotencyEntry(neighbourKey(id), entry(shape, at: dot, attempts: nil))
        }
        return differing.count
    }

    /// Whether an attempt that wrote other keys was applied. No part of this one may then be, as
    /// the two could not be matched. An attempt whose records may be revoked or lost is ignored.
    static func wasAppliedWithOtherKeys(
        _ parts: [RequestPart], missing: MissingRecords, in work: Workspace
    ) -> Bool {
        guard let identity = parts.first?.identity, let shape = identity.shape else { return false }
        return entries(of: identity.id, unlike: shape, in: work).contains { entry in
            guard let dot = entry.receipts.first?.dot else { return true }
            return !parts.contains { part in
                missing.includes(dot, in: part.scope)
                    || work.revokedLogs.end(of: dot.author, in: part.scope) != nil
            }
        }
    }

    /// The receipts of a replay. Stored receipts are in the order of another attempt's writes, so
    /// these describe each key as it is now, with the request's record if that is still live.
    ///
    /// - Parameter entry: The applied attempt's entry in this scope, if there is one.
    static func receipts(for part: RequestPart, of entry: IdempotencyEntry?, in work: Workspace)
        -> [Receipt]
    {
        var receipts: [Receipt] = part.writes.map { (write: Write) -> Receipt in
            let live: [RecordVersion] = work.liveVersions(write.key, in: part.scope)
            let written: RecordVersion? = live.filter {
                RequestInfo($0.record.extensions)?.id == part.identity?.id
            }.min { $0.dot < $1.dot }
            let extensions: Extensions = written?.record.extensions ?? Extensions.none
            return Receipt(
                dot: written?.dot, live: live.map(\.dot),
                isNew: RequestInfo(extensions)?.isNew ?? false,
                value: write.isIncrement ? live.counterValue : nil,
                number: SerialNumber(extensions))
        }
        if let entry, !receipts.isEmpty { receipts[0].applied = entry.receipts }
        return receipts
    }

    private static func entries(
        of id: [UInt8], unlike shape: RequestShape, in work: Workspace
    ) -> [IdempotencyEntry] {
        entryKeys(id).compactMap { work.idempotencyEntry($0) }
            .filter { $0.requestHash != shape.digest }
    }

    private static func entry(
        _ shape: RequestShape, at dot: Dot?, attempts: RequestAttempts?
    ) -> IdempotencyEntry {
        IdempotencyEntry(
            requestHash: shape.digest,
            receipts: [Receipt(dot: dot, live: dot.map { [$0] } ?? [], isNew: false)],
            attempts: attempts)
    }
}
