// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Writes small files on a serial queue, so that the engine's thread never waits for the disk.
final class FileWriteQueue: Sendable {
    private static let waitingMax = 256

    private let queue = DispatchQueue(label: "mesh.files")
    private let waiting = Mutex(0)

    /// - Returns: false if the queue is full, in which case the work is dropped.
    func add(_ work: @escaping @Sendable () -> Void) -> Bool {
        waiting.withLock { count in
            guard count < Self.waitingMax else { return false }
            count += 1
            queue.async {
                work()
                self.waiting.withLock { $0 -= 1 }
            }
            return true
        }
    }

    func finish() async { await queue.perform {} }
}
