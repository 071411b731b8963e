// SPDX-License-Identifier: Apache-2.0

/// Notices that time has passed without this process.
///
/// A virtual machine that is put back with its memory does not start: its process goes on, and
/// would write a second time in places of its life. But its clock jumps from the moment of the
/// snapshot to the present. So a life ends where the clock skips, and the machine is then no worse
/// than a restored disk. A pause, or a clock that is set, ends a life in vain, which costs a log.
package struct Pulse: Sendable {
    /// The clock has skipped if two beats are further apart than this, either way.
    package static let millisecondsMax: UInt64 = 2000

    private enum Phase {
        case steady
        /// The next transaction has to end the life.
        case skipped
        /// A transaction was told to. If it fails, so is the next.
        case ending
    }

    private var phase = Phase.steady
    private var last: UInt64?
    private var machineGeneration: UInt64?

    /// Notices nothing before the first beat.
    package init() {}

    /// Whether the clock has skipped in the present life.
    package var hasSkipped: Bool { phase != .steady }

    /// Notes that the process runs at a time, in milliseconds since 1970.
    ///
    /// - Returns: whether the clock has skipped since the last beat.
    package mutating func beat(at wall: UInt64) -> Bool {
        defer { last = wall }
        guard let last, max(wall, last) - min(wall, last) > Self.millisecondsMax else {
            return false
        }
        phase = .skipped
        return true
    }

    /// Takes the hypervisor's count of restores, which also reveals those that rewind the clock.
    ///
    /// - Returns: whether it has changed, which counts as a skip.
    package mutating func observe(machineGeneration next: UInt64?) -> Bool {
        defer { machineGeneration = next ?? machineGeneration }
        guard let next, let machineGeneration, next != machineGeneration else { return false }
        phase = .skipped
        return true
    }

    /// Whether a transaction has to end the life. It may come before the first beat after a skip.
    package mutating func beginTransaction(at wall: UInt64) -> Bool {
        if last != nil { _ = beat(at: wall) }
        if hasSkipped { phase = .ending }
        return hasSkipped
    }

    /// A transaction has begun another life. A skip during that transaction ends that life too.
    ///
    /// - Returns: whether the last life ended because the clock had skipped.
    package mutating func endLife() -> Bool {
        guard phase == .ending else { return false }
        phase = .steady
        return true
    }
}
