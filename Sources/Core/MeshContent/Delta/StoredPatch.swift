// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// The parts of an unfinished patch in the store, without the first and the last.
///
/// Each is followed by a checksum that also covers the patch's size and first part. So a torn part
/// is rejected, and so are the parts from a sender that compresses differently.
struct StoredPatch {
    private let name: Digest
    private let total: Int
    private let key: [UInt8]

    init(name: Digest, firstPart: [UInt8], total: Int) {
        self.name = name
        self.total = total
        key = Blake2b.hash(firstPart).array
    }

    /// A failure costs only the ability to resume.
    func append(
        _ part: [UInt8], index: Int, to store: inout some ContentStore,
        counters: inout Counters<ContentEvent>
    ) {
        let isStored: Bool = store.appendPatchParts(record(part, index: index), to: name)
        if !isStored { counters.add(.chunkUnwritable) }
    }

    /// Returns the intact parts that follow the first, and removes everything after them.
    func restore(from store: inout some ContentStore, counters: inout Counters<ContentEvent>)
        -> [UInt8]
    {
        var rest: ArraySlice<UInt8> = (store.patchParts(name) ?? [])[...]
        var parts: [[UInt8]] = []
        while rest.count > Delta.partBytes, (parts.count + 2) * Delta.partBytes < total {
            let part = Array(rest.prefix(Delta.partBytes))
            let expected: [UInt8] = record(part, index: parts.count + 1)
            guard Array(rest.prefix(expected.count)) == expected else { break }
            parts.append(part)
            rest = rest.dropFirst(expected.count)
        }
        if !rest.isEmpty {
            store.removePatch(name)
            for (position, part) in parts.enumerated() {
                append(part, index: position + 1, to: &store, counters: &counters)
            }
        }
        return parts.flatMap { $0 }
    }

    private func record(_ part: [UInt8], index: Int) -> [UInt8] {
        var writer = WireWriter()
        writer.count(total)
        writer.count(index)
        writer.append(part)
        return part + Blake2b.keyed(writer.bytes, key: key, count: 16)
    }
}
