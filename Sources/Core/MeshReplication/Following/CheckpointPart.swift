// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

extension Checkpoint {
    /// Some logs of a scope that were told to their ends, by how many they are and a sum over them.
    ///
    /// A log is 19 bytes where it is named, and a follower can carry 200. So of many only those are
    /// named that may go on. The others stand still, and the next server has them too: it finds out
    /// by the sum, also where it has a few more.
    struct Part: Hashable, Sendable {
        /// Logs of one part, at most: a server looks which of its own are meant.
        static let logsMax = 64
        /// Most parts of a scope.
        static let countMax = 1024
        private static let sumMask: UInt64 = (1 << 48) - 1

        /// How many logs.
        let count: Int
        /// The sum of the first 48 bits of a hash of each, in 48 bits.
        let sum: UInt64

        init(count: Int, sum: UInt64) {
            self.count = count
            self.sum = sum & Self.sumMask
        }

        /// Sums up logs.
        ///
        /// - Parameter salt: by chance, so that nobody makes up logs whose sum is that of others.
        init(of logs: some Collection<(author: UInt64, told: Told)>, salt: UInt64) {
            self.init(count: logs.count, sum: logs.reduce(0) { $0 &+ Self.hash($1, salt) })
        }

        /// In how many parts so many logs are shared out.
        static func parts(for logs: Int) -> Int {
            var parts = 1
            while parts < countMax, parts * 16 < logs { parts *= 2 }
            return parts
        }

        /// The part of a log by the first bits of its author's hash.
        static func index(of author: UInt64, among parts: Int) -> Int {
            // A power of two: one part is all.
            parts == 1 ? 0 : Int(author >> UInt64(64 - parts.trailingZeroBitCount))
        }

        private static func hash(_ log: (author: UInt64, told: Told), _ salt: UInt64) -> UInt64 {
            var writer = WireWriter(reserving: 32)
            writer.u64(salt)
            writer.u64(log.author)
            writer.u64(log.told.through)
            writer.u64(log.told.commit)
            return Blake2b.hash(writer.bytes).array.prefix(6).reduce(0) { $0 << 8 | UInt64($1) }
        }

        /// Which of the logs that a server has were meant; nil where that cannot be found out.
        func pick(
            from logs: [(author: UInt64, told: Told)], salt: UInt64
        ) -> [(author: UInt64, told: Told)]? {
            if count == 0 { return [] }
            let surplus = logs.count - count
            // Some 40,000 ways at most to leave that many out.
            let surplusMax = logs.count <= Self.logsMax / 2 ? 4 : 3
            guard logs.count <= Self.logsMax, (0...surplusMax).contains(surplus) else {
                return nil
            }
            let hashes = logs.map { Self.hash($0, salt) }
            let excess = hashes.reduce(0, &+) &- sum
            guard let others = Self.find(surplus, of: hashes[...], with: excess) else { return nil }
            return logs.indices.filter { !others.contains($0) }.map { logs[$0] }
        }

        /// So many places whose hashes have a sum.
        private static func find(
            _ count: Int, of hashes: ArraySlice<UInt64>, with sum: UInt64
        ) -> [Int]? {
            if count == 0 { return sum & sumMask == 0 ? [] : nil }
            for place in hashes.indices {
                let rest = hashes[(place + 1)...]
                if let found = find(count - 1, of: rest, with: sum &- hashes[place]) {
                    return [place] + found
                }
            }
            return nil
        }
    }
}
