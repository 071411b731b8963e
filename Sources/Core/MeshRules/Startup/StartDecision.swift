// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The state that a node's previous process left in its store.
package struct StoredStart: Sendable {
    package let node: NodeID
    package let generation: WriterGeneration
    /// Distinguishes the node's processes in the membership protocol.
    package let incarnation: Incarnation
    package let epoch: [UInt8]
    /// The last position of the change feed, within `epoch`.
    package let position: FeedPosition
    /// How many sequence numbers the writer generation has used, summed over all scopes.
    package let recordsWritten: UInt64

    package init(
        node: NodeID, generation: WriterGeneration, incarnation: Incarnation, epoch: [UInt8],
        position: FeedPosition,
        recordsWritten: UInt64
    ) {
        self.node = node
        self.generation = generation
        self.incarnation = incarnation
        self.epoch = epoch
        self.position = position
        self.recordsWritten = recordsWritten
    }
}

/// How far a process has written, kept in memory that outlives the process but not a reboot.
///
/// A power loss erases the watermark, and a restored disk is behind it. So a store that matches it
/// has everything that the previous process wrote.
package struct WriteWatermark: Hashable, Sendable {
    /// The feed epoch, which each start chooses at random.
    package let epoch: [UInt8]
    package let position: FeedPosition
    package let recordsWritten: UInt64

    package init(epoch: [UInt8], position: FeedPosition, recordsWritten: UInt64) {
        self.epoch = epoch
        self.position = position
        self.recordsWritten = recordsWritten
    }

    /// Matches no store.
    package static let none = WriteWatermark(epoch: [], position: .beginning, recordsWritten: 0)

    fileprivate func matches(_ stored: StoredStart) -> Bool {
        !epoch.isEmpty && stored.epoch == epoch && stored.position >= position
            && stored.recordsWritten >= recordsWritten
    }
}

/// The writer generation, incarnation and feed epoch with which a new process starts.
package struct StartDecision: Hashable, Sendable {
    package let node: NodeID
    package let generation: WriterGeneration
    package let recordsWritten: UInt64
    package let incarnation: Incarnation
    package let epoch: [UInt8]

    /// Keeps the previous writer generation, and so its logs, if the store matches `watermark`.
    ///
    /// Otherwise writes may have been lost, and a new generation keeps their sequence numbers from
    /// being reused. The check cannot detect a VM snapshot that includes memory, because the
    /// watermark is restored with the disk. Every start begins a new feed epoch.
    ///
    /// - Parameters:
    ///   - stored: Nil for an empty store.
    ///   - random: 24 random bytes.
    ///   - wall: Milliseconds since 1970.
    ///   - resumedState: Simulates resuming from a memory snapshot; nil for a real start.
    package init(
        _ stored: StoredStart?, watermark: WriteWatermark? = nil, node: NodeID, random: [UInt8],
        wall: UInt64, resumedState: StoredStart? = nil
    ) {
        self.node = node
        if let resumedState {
            (generation, recordsWritten) = (resumedState.generation, resumedState.recordsWritten)
            (incarnation, epoch) = (resumedState.incarnation, resumedState.epoch)
            return
        }
        var reader = WireReader(random)
        let next = WriterGeneration(random: (try? reader.u64()) ?? 0)
        let last = stored.flatMap { watermark?.matches($0) == true ? $0 : nil }
        (generation, recordsWritten) = (last?.generation ?? next, last?.recordsWritten ?? 0)
        epoch = (try? reader.take(8)) ?? []
        let nonce = (try? reader.u32()) ?? 0
        incarnation = Self.nextIncarnation(stored?.incarnation, wall: wall, nonce: nonce)
    }

    /// The start number must exceed all earlier ones, even if the store was lost, so it is at least
    /// the Unix time. If the clock is wrong too, peers tell the node its earlier, higher number.
    private static func nextIncarnation(
        _ last: Incarnation?, wall: UInt64, nonce: UInt32
    ) -> Incarnation {
        let next = last.map { $0.start == .max ? .max : $0.start + 1 } ?? 1
        return Incarnation(start: max(next, UInt32(clamping: wall / 1000)), random: nonce)
    }
}
