// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

package struct ScrubStep: Sendable {
    /// The next cursor, which is `.beginning` after a complete pass.
    package let next: ScrubCursor
    /// The bytes that were read, for rate limiting.
    package let byteCount: Int
    package let corruptCount: Int
}

/// Verifies every stored commit in small steps, and quarantines what is corrupt.
package struct Scrubber: Sendable {
    let store: StoreReader

    package var savedCursor: ScrubCursor {
        let rows = store.attempt("read the scrub cursor") { try store.localState.all(.scrub) }
        guard let bytes = rows?.first?.value else { return .beginning }
        var reader = WireReader(bytes)
        let numbers = (0..<3).compactMap { _ in try? reader.u64() }
        return numbers.count == 3 ? ScrubCursor(numbers: numbers) : .beginning
    }

    /// Persists the cursor. If that fails, the next process only repeats some work.
    package func save(_ cursor: ScrubCursor) {
        var writer = WireWriter()
        for number in cursor.numbers { writer.u64(number) }
        store.attempt("save the scrub cursor") {
            try store.localState.put(.scrub, [], value: writer.bytes)
        }
    }

    /// Verifies the next commits: their derived data, signatures, row hashes and Merkle roots.
    ///
    /// Only the corrupt items are removed, and they are then fetched from peers again.
    package func step(after cursor: ScrubCursor, limit: Int = 64) throws -> ScrubStep {
        if cursor == .beginning { store.certificates.repairCopies() }
        let mesh = store.identity.root.meshID
        var (corruptItems, isRepaired) =
            try store.pages?.inspect(after: cursor, limit: limit) ?? ([], false)
        let step = try store.records.read { snapshot in
            var bytes = 0
            let (commits, next) = try snapshot.commits(afterScrub: cursor, limit: limit)
            for commit in commits {
                bytes += 256
                guard commit.header.isSigned(commit.signature, in: mesh) else {
                    corruptItems.insert(.commit(commit.header.log, commit.header.range))
                    continue
                }
                let rows = try snapshot.rows(of: commit.header.log, in: commit.header.range)
                bytes += rows.reduce(0) { $0 + $1.bytes.count }
                corruptItems.formUnion(Self.faults(of: commit, rows))
            }
            corruptItems.formUnion(snapshot.corruptItems)
            return ScrubStep(
                next: next ?? .beginning, byteCount: bytes,
                corruptCount: corruptItems.count + (isRepaired ? 1 : 0))
        }
        store.quarantine(corruptItems)
        return step
    }

    private static func faults(of commit: StoredCommit, _ rows: [StoredRow]) -> Set<CorruptItem> {
        let log = commit.header.log
        let ids = Dictionary(
            rows.map { ($0.sequence, $0.id) }, uniquingKeysWith: { first, _ in first })
        var faults: Set<CorruptItem> = []
        var present: [Digest] = []
        for offset in commit.proof.presentOffsets {
            let sequence = commit.header.sequence(at: offset)
            if let id = ids[sequence] {
                present.append(id)
            } else {
                faults.insert(.record(log, sequence))
            }
        }
        // Every row matches its hash, so a wrong root means that the Merkle proof is corrupt.
        if faults.isEmpty, commit.proof.root(present: present) != commit.header.root {
            faults.insert(.commit(log, commit.header.range))
        }
        return faults
    }
}
