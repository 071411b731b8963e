// SPDX-License-Identifier: Apache-2.0

/// Decides how far a shared slot may advance: up to the oldest WAL that a source still needs.
package struct SlotHolds: Sendable {
    package enum Hold: Equatable, Sendable {
        /// The source has yet to find or verify its position, so the slot must stay where it is.
        case pinned
        case from(LSN)
        /// The source cannot continue without a snapshot, or uses another slot.
        case released

        /// The hold of a source that has not read from the slot yet.
        package init(
            _ position: ReplicationCheckpoint.Position?, slot: ReplicationSlot?, name: String,
            server: String
        ) {
            self = .released
            guard let position, let start = slot?.confirmed else { return }
            if position.server == server, position.slot ?? name == name, start <= position.confirmed
            {
                self = .pinned
            }
        }
    }

    /// The configured sources that may use the slot. One without a hold counts as pinned.
    package var sources: Set<String> = [] {
        didSet { holds = holds.filter { sources.contains($0.key) } }
    }
    private var holds: [String: Hold] = [:]
    /// The last confirmation, which the server may not have processed yet.
    private var confirmed: LSN = 0

    package init() {}

    package subscript(source: String) -> Hold? {
        get { holds[source] }
        set { holds[source] = newValue }
    }

    package var isUnused: Bool { sources.allSatisfy { holds[$0] == .released } }

    /// A slot advances only while it is streamed, so it must be replaced if snapshots keep failing.
    package func isWorthKeeping(_ slot: ReplicationSlot?, unusedBytesMax: UInt64) -> Bool {
        guard let slot, slot.confirmed != nil else { return false }
        return !isUnused || slot.retainedBytes <= unusedBytesMax
    }

    /// Starts again with another slot, on which every source has `hold`.
    package mutating func reset(to hold: Hold?) {
        confirmed = 0
        for source in sources { holds[source] = hold }
    }

    /// Returns the LSN to confirm. One before `current` would move the slot back.
    package mutating func advance(from current: LSN) -> LSN {
        confirmed = max(confirmed, current, sources.compactMap(oldestNeeded).min() ?? 0)
        return confirmed
    }

    /// The slot as it would be if the source had it to itself.
    package func view(of slot: ReplicationSlot?, for source: String) -> ReplicationSlot? {
        guard let slot, let start = slot.confirmed, let own = oldestNeeded(by: source) else {
            return nil
        }
        return ReplicationSlot(confirmed: max(start, confirmed, own), end: slot.end)
    }

    private func oldestNeeded(by source: String) -> LSN? {
        switch holds[source] {
        case nil, .pinned: 0
        case .from(let position): position
        case .released: nil
        }
    }
}
