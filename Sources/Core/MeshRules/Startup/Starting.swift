// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What the last process of a node left in its store.
package struct StoredStart: Sendable {
    /// Whose store it is.
    package let node: NodeID
    /// The life in which it wrote.
    package let life: Life
    /// The number that its neighbours knew it by.
    package let incarnation: Incarnation
    /// The epoch of its feed.
    package let epoch: [UInt8]
    /// The last position of its feed.
    package let position: FeedPosition
    /// How many places of the life are written, in all scopes together.
    package let written: UInt64

    /// Describes what was left.
    package init(
        node: NodeID, life: Life, incarnation: Incarnation, epoch: [UInt8], position: FeedPosition,
        written: UInt64
    ) {
        self.node = node
        self.life = life
        self.incarnation = incarnation
        self.epoch = epoch
        self.position = position
        self.written = written
    }
}

/// How far a store went, as its process leaves it in the memory of the machine for the next one.
///
/// That memory goes with the machine's power, and a disk that is put back is not as far as it says.
/// So where the two fit, the next process has all that the last one had.
package struct StartMark: Hashable, Sendable {
    /// The epoch of the feed, which each start draws by chance.
    package let epoch: [UInt8]
    /// The last position of the feed.
    package let position: FeedPosition
    /// How many places of the life are written: the one that comes next is written once.
    package let written: UInt64

    /// Describes a store.
    package init(epoch: [UInt8], position: FeedPosition, written: UInt64) {
        self.epoch = epoch
        self.position = position
        self.written = written
    }

    /// Fits no store.
    package static let none = StartMark(epoch: [], position: .beginning, written: 0)

    fileprivate func fits(_ stored: StoredStart) -> Bool {
        !epoch.isEmpty && stored.epoch == epoch && stored.position >= position
            && stored.written >= written
    }
}

/// How a new process goes on.
package struct StartDecision: Hashable, Sendable {
    /// Whose store it is.
    package let node: NodeID
    /// The life in which it writes.
    package let life: Life
    /// How many places of the life are written.
    package let written: UInt64
    /// The number that its neighbours know it by.
    package let incarnation: Incarnation
    /// The epoch of its feed.
    package let epoch: [UInt8]

    /// Judges what was left.
    ///
    /// A process goes on in the life of the last one if the machine remembers that nothing was
    /// lost or put back in between. A machine that is put back with its memory does the same as if
    /// the last process had never ended: that one would go on too. Any other process writes in a
    /// life of its own, so no place means two things. Each begins an epoch of the feed.
    ///
    /// - Parameters:
    ///   - stored: nil for an empty store.
    ///   - mark: what the last process left in the machine's memory; nil if nothing is there.
    ///   - random: 24 bytes by chance.
    ///   - wall: milliseconds since 1970.
    ///   - memory: what a process remembers that was put back with the memory of its machine, and
    ///     so does not start at all; nil for every real start.
    package init(
        _ stored: StoredStart?, mark: StartMark? = nil, node: NodeID, random: [UInt8],
        wall: UInt64, memory: StoredStart? = nil
    ) {
        self.node = node
        if let memory {
            (life, written) = (memory.life, memory.written)
            (incarnation, epoch) = (memory.incarnation, memory.epoch)
            return
        }
        var reader = WireReader(random)
        let next = Life(drawn: (try? reader.u64()) ?? 0)
        let last = stored.flatMap { mark?.fits($0) == true ? $0 : nil }
        (life, written) = (last?.life ?? next, last?.written ?? 0)
        epoch = (try? reader.take(8)) ?? []
        let chance = (try? reader.u32()) ?? 0
        incarnation = Self.following(stored?.incarnation, wall: wall, chance: chance)
    }

    /// A node that lost its store does not know how often it started. The clock's seconds are
    /// higher than any count of starts; where the clock is wrong, peers tell of the higher
    /// number.
    private static func following(
        _ last: Incarnation?, wall: UInt64, chance: UInt32
    ) -> Incarnation {
        let next = last.map { $0.start == .max ? .max : $0.start + 1 } ?? 1
        return Incarnation(start: max(next, UInt32(clamping: wall / 1000)), random: chance)
    }
}
