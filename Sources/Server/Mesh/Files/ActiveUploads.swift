// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Tracks the file uploads in progress, for three purposes: to limit their number, to serialise
/// uploads to one key, and to protect their chunks from the garbage collector (`FileCollector`).
///
/// A `FileCopy` identifies the chunks of one upload attempt. They look like garbage until the
/// upload ends by writing the record that refers to them.
final class ActiveUploads: Sendable {
    static let countMax: Int = 16
    private static let pollInterval: Duration = .milliseconds(20)

    private let count = Mutex<Int>(0)
    private let lockedKeys = Mutex<Set<KeyName>>([])
    private let unfinishedCopies = Mutex<Set<FileCopy>>([])
    private let clock: any NodeClock

    init(clock: any NodeClock) { self.clock = clock }

    func acquireSlot() throws(MeshError) {
        let isAdmitted: Bool = count.withLock { count in
            guard count < Self.countMax else { return false }
            count += 1
            return true
        }
        guard isAdmitted else {
            throw MeshError(.busy, "this server is receiving \(Self.countMax) files; try again")
        }
    }

    func releaseSlot() { count.withLock { $0 -= 1 } }

    func lock(_ key: KeyName) async throws {
        while !lockedKeys.withLock({ $0.insert(key).inserted }) {
            try await clock.sleep(for: Self.pollInterval)
        }
    }

    func unlock(_ key: KeyName) { lockedKeys.withLock { _ = $0.remove(key) } }

    func markUnfinished(_ copy: FileCopy) { unfinishedCopies.withLock { _ = $0.insert(copy) } }

    func markFinished(_ copy: FileCopy) { unfinishedCopies.withLock { _ = $0.remove(copy) } }

    /// The uploads that this process may still complete. The garbage collector must skip them.
    var unfinished: Set<FileCopy> { unfinishedCopies.withLock { $0 } }
}
