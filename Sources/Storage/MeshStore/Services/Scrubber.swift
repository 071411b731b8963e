// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// What a part of a scrub has done.
package struct ScrubStep: Sendable {
    /// Where to go on; the beginning where all was walked.
    package let next: ScrubCursor
    /// How many bytes were read, to keep to a rate.
    package let byteCount: Int
    /// How many things were found rotten.
    package let found: Int
}

/// Verifies every stored commit in small steps, and quarantines what is corrupt.
package struct Scrubber: Sendable {
    let store: StoreReader

    /// Where the last process stopped to scrub.
    package var savedCursor: ScrubCursor {
        let notes = store.attempt("read the scrub cursor") { try store.notes.all(.scrub) }
        guard let bytes = notes?.first?.value else { return .beginning }
        var reader = WireReader(bytes)
        let numbers = (0..<3).compactMap { _ in try? reader.u64() }
        return numbers.count == 3 ? ScrubCursor(numbers: numbers) : .beginning
    }

    /// Keeps where a scrub has come to; where it can't be kept, the next one begins anew.
    package func save(_ cursor: ScrubCursor) {
        var writer = WireWriter()
        for number in cursor.numbers { writer.u64(number) }
        store.attempt("save the scrub cursor") {
            try store.notes.keep(.scrub, [], value: writer.bytes)
        }
    }

    /// Walks the next commits: what the store derives from them, the header's signature, the rows,
    /// their hashes, and the root that they and the proof must lead to.
    ///
    /// A commit whose row has rotted is noted as it is read. What is found is taken out and fetched
    /// again; nothing else goes with it.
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
        // All rows match their own hashes: what leads elsewhere is the commit's proof.
        if faults.isEmpty, held.proof.root(present: present) != held.header.root {
            faults.insert(.commit(log, held.header.range))
        }
        return faults
    }
}
