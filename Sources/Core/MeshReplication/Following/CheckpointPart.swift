// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

extension Checkpoint {
    /// A hash bucket of completely delivered logs, represented by their count and a checksum.
    ///
    /// A checkpoint lets a change feed consumer resume at another server. Listing a log takes 19
    /// bytes, so about 200 fit. Beyond that, only logs that may still grow are listed, and the rest
    /// go into parts. The other server searches its own logs for the subset with a part's count and
    /// checksum, which works even if it has a few additional logs.
    struct Part: Hashable, Sendable {
        /// Bounds the subset search in `pick`.
        static let logsMax = 64
        static let countMax = 1024
        private static let sumMask: UInt64 = (1 << 48) - 1

        let count: Int
        /// The sum of the logs' salted 48-bit hashes, modulo 2^48.
        let sum: UInt64

        init(count: Int, sum: UInt64) {
            self.count = count
            self.sum = sum & Self.sumMask
        }

        /// - Parameter salt: A random number, so that nobody can craft logs whose sums collide.
        init(of logs: some Collection<(author: UInt64, progress: DeliveredPrefix)>, salt: UInt64) {
            self.init(count: logs.count, sum: logs.reduce(0) { $0 &+ Self.hash($1, salt) })
        }

        static func parts(for logs: Int) -> Int {
            var parts = 1
            while parts < countMax, parts * 16 < logs { parts *= 2 }
            return parts
        }

        /// Assigns a log to a part by the leading bits of its author's hash.
        static func index(of author: UInt64, among parts: Int) -> Int {
            // `parts` is a power of two.
            parts == 1 ? 0 : Int(author >> UInt64(64 - parts.trailingZeroBitCount))
        }

        private static func hash(_ log: (author: UInt64, progress: DeliveredPrefix), _ salt: UInt64)
            -> UInt64
        {
            var writer = WireWriter(reserving: 32)
            writer.u64(salt)
            writer.u64(log.author)
            writer.u64(log.progress.through)
            writer.u64(log.progress.commit)
            return Blake2b.hash(writer.bytes).array.prefix(6).reduce(0) { $0 << 8 | UInt64($1) }
        }

        /// Finds the subset of a server's logs that matches this part. Returns nil if the search
        /// fails.
        func pick(
            from logs: [(author: UInt64, progress: DeliveredPrefix)], salt: UInt64
        ) -> [(author: UInt64, progress: DeliveredPrefix)]? {
            if count == 0 { return [] }
            let surplus = logs.count - count
            // This limits the search to about 40,000 subsets.
            let surplusMax = logs.count <= Self.logsMax / 2 ? 4 : 3
            guard logs.count <= Self.logsMax, (0...surplusMax).contains(surplus) else {
                return nil
            }
            let hashes = logs.map { Self.hash($0, salt) }
            let excess = hashes.reduce(0, &+) &- sum
            guard let others = Self.find(surplus, of: hashes[...], with: excess) else { return nil }
            return logs.indices.filter { !others.contains($0) }.map { logs[$0] }
        }

        /// Returns the indices of `count` hashes that add up to `sum`.
        private static func find(
            _ count: Int, of hashes: ArraySlice<UInt64>, with sum: UInt64
        ) -> [Int]? {
            if count == 0 { return sum & sumMask == 0 ? [] : nil }
            for index in hashes.indices {
                let rest = hashes[(index + 1)...]
                if let found = find(count - 1, of: rest, with: sum &- hashes[index]) {
                    return [index] + found
                }
            }
            return nil
        }
    }
}
