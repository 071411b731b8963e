// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshMembership
internal import MeshProcess
internal import MeshReplication
internal import MeshStore

/// What a server does for itself where nobody asks: it reads again what it holds, and gives back
/// memory that a busy time took.
extension MeshNode {
    /// The pause between two looks.
    private static let pause = Duration.seconds(10)

    /// Bytes a second at which the scrub reads at most: a gigabyte in an hour.
    private static let scrubRate = 300_000

    /// For how long of each pause it reads, but one step at least: commits of one record cost
    /// a signature each, and an idle server is to stay idle. A million of those take two days.
    private static let scrubTime = Duration.milliseconds(5)

    /// From the end of a scrub to the beginning of the next.
    private static let scrubPause = Duration.seconds(600)

    /// Keeps house until the node ends; a restart goes on where the last process stopped to scrub.
    func keepHouse() async {
        var cursor = store.scrubber.savedCursor
        var due = ContinuousClock.now
        var memory = Memory(written: store.writtenCount)
        while !Task.isCancelled {
            diskMonitor.report(space: disk)
            await activity.sample()
            try? await Task.sleep(for: Self.pause, tolerance: .seconds(2))
            if Task.isCancelled { return }
            if due <= .now, store.suspension == nil {
                let (next, isWhole) = scrub(from: cursor)
                if next != cursor { store.scrubber.save(next) }
                cursor = next
                if isWhole { due = .now + Self.scrubPause }
            }
            switch memory.next(written: store.writtenCount) {
            case .nothing: break
            case .forget: store.forgetPages()
            case .giveBack: Allocator.giveBack()
            }
        }
    }

    /// The disk with the records; nil where it cannot be asked.
    package var disk: ServerReport.Disk? {
        var disk = statvfs()
        guard statvfs(dataDirectory, &disk) == 0 else { return nil }
        let block = UInt64(disk.f_frsize)
        let (total, overflow) = UInt64(disk.f_blocks).multipliedReportingOverflow(by: block)
        // What only root may still use is no room for this server.
        guard !overflow, disk.f_bavail <= disk.f_blocks else { return nil }
        let isFull: Bool = DiskProbe.lacksInodes(free: disk.f_favail, total: disk.f_files)
        return ServerReport.Disk(free: isFull ? 0 : UInt64(disk.f_bavail) * block, total: total)
    }

    /// Reads what comes next, and has what rotted fetched again.
    ///
    /// - Returns: where to go on, and whether all was read.
    private func scrub(from start: ScrubCursor) -> (cursor: ScrubCursor, isWhole: Bool) {
        var (cursor, bytes) = (start, 0)
        let began = ContinuousClock.now
        while bytes < 10 * Self.scrubRate, ContinuousClock.now - began < Self.scrubTime,
            !Task.isCancelled,
            let step = try? store.scrubber.step(after: cursor, limit: 16)
        {
            cursor = step.next
            bytes += step.byteCount
            if cursor == .beginning { return (cursor, true) }
        }
        return (cursor, false)
    }

    /// When memory is given back: pages are forgotten in the first quiet pause after a busy time,
    /// and what that frees goes to the system in the next.
    private struct Memory {
        enum Step { case nothing, forget, giveBack }

        /// Transactions that make a time busy.
        private static let busy = 16

        private var written: Int
        private var since = busy
        private var isForgotten = false

        init(written: Int) { self.written = written }

        mutating func next(written now: Int) -> Step {
            let new = now - written
            written = now
            since += new
            if isForgotten {
                isForgotten = false
                return .giveBack
            }
            guard since >= Self.busy, new < Self.busy else { return .nothing }
            since = 0
            isForgotten = true
            return .forget
        }
    }
}
