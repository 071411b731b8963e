// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// The result of one step of a scrub.
package struct ScrubStep: Sendable {
    /// The next cursor, which is `.beginning` after a complete pass.
    package let next: ScrubCursor
    /// The bytes that were read, for rate limiting.
    package let byteCount: Int
    /// The number of corrupt items.
    package let found: Int
}

/// Verifies every stored commit in small steps, and quarantines what is corrupt.
package struct Scrubber: Sendable {
    let store: StoreReader

    /// Where the last process stopped scrubbing.
    package var savedCursor: ScrubCursor {
        let notes = store.attempt("read the scrub cursor") { try store.notes.all(.scrub) }
        guard let bytes = notes?.first?.value else { return .beginning }
        var reader = WireReader(bytes)
        let numbers = (0..<3).compactMap { _ in try? reader.u64() }
        return numbers.count == 3 ? ScrubCursor(numbers: numbers) : .beginning
    }

    /// Persists the cursor. If that fails, the next process only repeats some work.
    package func save(_ cursor: ScrubCursor) {
        var writer = WireWriter()
        for number in cursor.numbers { writer.u64(number) }
        store.attempt("save the scrub cursor") {
            try store.notes.keep(.scrub, [], value: writer.bytes)
        }
    }

    /// Verifies the next commits: their derived data, signatures, row hashes and Merkle roots.
    ///
    /// Only the corrupt items are removed, and they are then fetched from peers again.
    package func step(after cursor: ScrubCursor, limit: Int = 64) throws -> ScrubStep {
        if cursor == .beginning { store.certificates.repairCopies() }
        let mesh = store.identity.root.meshID
        var (damage, isMended) =
            try store.pages?.inspect(after: cursor, limit: limit) ?? ([], false)
        let step = try store.records.read { snapshot in
            var bytes = 0
            let (commits, next) = try snapshot.commits(afterScrub: cursor, limit: limit)
            for held in commits {
                bytes += 256
                guard held.header.isSigned(held.signature, in: mesh) else {
                    damage.insert(.commit(held.header.log, held.header.range))
                    continue
                }
                let rows = try snapshot.rows(of: held.header.log, in: held.header.range)
                bytes += rows.reduce(0) { $0 + $1.bytes.count }
                damage.formUnion(Self.faults(of: held, rows))
            }
            damage.formUnion(snapshot.damage)
            return ScrubStep(
                next: next ?? .beginning, byteCount: bytes,
                found: damage.count + (isMended ? 1 : 0))
        }
        store.quarantine(damage)
        return step
    }

    private static func faults(of held: HeldCommit, _ rows: [StoredRow]) -> Set<Damage> {
        let log = held.header.log
        let ids = Dictionary(rows.map { ($0.sequence, $0.id) }, uniquingKeysWith: { one, _ in one })
        var faults: Set<Damage> = []
        var present: [Digest] = []
        for offset in held.proof.presentOffsets {
            let sequence = held.header.sequence(at: offset)
            if let id = ids[sequence] {
                present.append(id)
            } else {
                faults.insert(.record(log, sequence))
            }
        }
        // Every row matches its hash, so a wrong root means that the Merkle proof is corrupt.
        if faults.isEmpty, held.proof.root(present: present) != held.header.root {
            faults.insert(.commit(log, held.header.range))
        }
        return faults
    }
}
