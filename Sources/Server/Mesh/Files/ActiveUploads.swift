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
    private let keys = Mutex<Set<KeyName>>([])
    private let copies = Mutex<Set<FileCopy>>([])

    func enter() throws(MeshError) {
        let isAdmitted: Bool = count.withLock { count in
            guard count < Self.countMax else { return false }
            count += 1
            return true
        }
        guard isAdmitted else {
            throw MeshError(.busy, "this server is receiving \(Self.countMax) files; try again")
        }
    }

    func leave() { count.withLock { $0 -= 1 } }

    /// Waits until no other upload has locked the key.
    func lock(_ key: KeyName) async throws {
        while !keys.withLock({ $0.insert(key).inserted }) {
            try await Task.sleep(for: Self.pollInterval)
        }
    }

    func unlock(_ key: KeyName) { keys.withLock { _ = $0.remove(key) } }

    func begin(_ copy: FileCopy) { copies.withLock { _ = $0.insert(copy) } }

    func end(_ copy: FileCopy) { copies.withLock { _ = $0.remove(copy) } }

    /// The uploads that this process may still complete. The garbage collector must skip them.
    var unfinished: Set<FileCopy> { copies.withLock { $0 } }
}
