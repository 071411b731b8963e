// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership

/// Holds back the work of a process whose disk hangs, and detects the stall with `DiskWatch`.
struct DiskStall {
    private var watch = DiskWatch()
    private var isProbing: Bool = false
    private var blocked: [() -> Void] = []

    var condition: DiskCondition { watch.condition }

    /// Whether new work has to wait, to stay in order.
    var isBlocking: Bool { !blocked.isEmpty || condition == .stalled }

    mutating func block(_ work: @escaping () -> Void) { blocked.append(work) }

    /// - Returns: the blocked work, once the watch trusts the disk again.
    mutating func tick(isHung: Bool, at now: Instant) -> [() -> Void] {
        if isProbing, !isHung {
            watch.probeFinished(.accepted)
            isProbing = false
        }
        var activity = DiskWatch.Activity()
        activity.isWriting = isHung && !blocked.isEmpty
        if watch.tick(activity, at: now) != nil { isProbing = true }
        return isHung || condition == .stalled ? [] : exchange(&blocked, with: [])
    }
}
