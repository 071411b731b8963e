// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// Counts the checksum failures of one database, across all of its connections.
final class PageWatch: Sendable {
    /// Whether the files can change.
    enum Medium {
        case writable
        case readOnly(hasLog: Bool)
    }

    private struct State {
        var medium: Medium = .writable
        var failureCount = 0
        var fencesOnCorruption = false
        var isFenced = false
    }

    private struct Entry {
        weak var watch: PageWatch?
    }

    private static let all = Mutex<[String: Entry]>([:])

    /// Must hear of every change to the main file before it is made.
    let snapshots = PageSnapshots()
    let calls = DiskCalls()
    private let path: String
    private let state = Mutex(State())
    /// Whether a page was ever rewritten in place. Locked during each such write.
    private let hasRewritten = Mutex(false)

    private init(_ path: String) { self.path = path }

    deinit {
        Self.all.withLock { all in
            if all[path]?.watch == nil { all[path] = nil }
        }
    }

    /// Watches a file, named by its full path, from its next opening on.
    static func watching(_ path: String) -> PageWatch {
        all.withLock { all in
            if let watch = all[path]?.watch { return watch }
            let watch = PageWatch(path)
            all[path] = Entry(watch: watch)
            return watch
        }
    }

    /// Who watches a file; nil for a file of somebody else.
    static func ofFile(_ path: String) -> PageWatch? { all.withLock { $0[path]?.watch } }

    /// How many page reads have failed their checksum.
    var failureCount: Int { state.withLock { $0.failureCount } }

    /// Whether writes are refused, so that the files stay as they are until they are salvaged.
    var isFenced: Bool { state.withLock { $0.isFenced } }

    /// Applies to the connections that are opened afterwards.
    var medium: Medium {
        get { state.withLock { $0.medium } }
        set { state.withLock { $0.medium = newValue } }
    }

    func fence() { state.withLock { $0.isFenced = true } }

    func fenceOnCorruption(_ isOn: Bool) { state.withLock { $0.fencesOnCorruption = isOn } }

    /// Forgets what an earlier store found at this path.
    func reset() { state.withLock { $0 = State() } }

    /// Performs a write that SQLite's locks do not hide from readers.
    func rewriting(_ write: () -> Int32) -> Int32 {
        hasRewritten.withLock { hasRewritten in
            hasRewritten = true
            return write()
        }
    }

    /// Repeats a read that such a write may have torn. Returns whether it succeeded now.
    func retryingBetweenRewrites(_ read: () -> Bool) -> Bool {
        hasRewritten.withLock { $0 && read() }
    }

    func noteFailure() {
        state.withLock { state in
            state.failureCount += 1
            if state.fencesOnCorruption { state.isFenced = true }
        }
    }
}
