// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshBasics
internal import Synchronization

/// One copy of a `LogRing`. It is allocated in advance and overwritten in place, so a full disk
/// takes its lines too, and it has its own queue, so a hung disk blocks no caller.
final class LogFile: Sendable {
    private struct State {
        var unwritten: LogRing.Slots = [:]
        var isScheduled: Bool = false
        var failure: String?
    }

    private let path: String
    private let file: SystemFile
    private let queue: DispatchQueue = DispatchQueue(label: "mesh.log.file")
    private let state: Mutex<State> = Mutex(State())

    /// Fails if another process uses the file, or if the directory's owner could not open it later.
    init(in directory: String) throws {
        path = directory + "/log.ring"
        var folder: stat = stat()
        guard stat(directory, &folder) == 0 else { throw SystemError(directory) }
        guard [0, geteuid()].contains(folder.st_uid) else { throw SystemError(path, code: EPERM) }
        file = try SystemFile(path, for: .update, flags: O_CREAT | O_NOFOLLOW)
        guard flock(file.descriptor, LOCK_EX | LOCK_NB) == 0 else { throw SystemError(path) }
    }

    /// Why the last write failed. Its lines are written again with the next one.
    var failure: String? { state.withLock { $0.failure } }

    func read() throws -> LogRing.Slots {
        LogRing.slots(inFile: try file.read(upTo: LogRing.fileBytes, at: 0))
    }

    /// If this fails, the writes that find no space report it.
    func allocate() { _ = posix_fallocate(file.descriptor, 0, off_t(LogRing.fileBytes)) }

    func submit(_ slots: LogRing.Slots) {
        let wasScheduled: Bool = state.withLock { state in
            state.unwritten.merge(slots) { $1 }
            return exchange(&state.isScheduled, with: true)
        }
        if !wasScheduled { queue.async { self.writeUnwritten() } }
    }

    /// Waits until the kernel has what was submitted, and then syncs it in the background.
    func flush(until deadline: DispatchTime) {
        let written = DispatchSemaphore(value: 0)
        queue.async {
            written.signal()
            // A slow sync must not hold up later lines, which may be the last of this process.
            DispatchQueue.global().async { self.synchronize() }
        }
        _ = written.wait(timeout: deadline)
    }

    private func synchronize() {
        do { try file.synchronize() } catch { state.withLock { $0.failure = "\(error)" } }
    }

    private func writeUnwritten() {
        var slots: LogRing.Slots = state.withLock { state in
            state.isScheduled = false
            return exchange(&state.unwritten, with: [:])
        }
        var failure: String?
        for (index, slot) in slots.sorted(by: { $0.key < $1.key }) {
            let count: Int = pwrite(
                file.descriptor, slot.encoded, LogRing.slotBytes, off_t(index * LogRing.slotBytes))
            guard count == LogRing.slotBytes else {
                failure = SystemError(path, code: count < 0 ? errno : ENOSPC).description
                break
            }
            slots[index] = nil
        }
        state.withLock { state in
            state.unwritten.merge(slots) { newer, _ in newer }
            state.failure = failure
        }
    }
}
