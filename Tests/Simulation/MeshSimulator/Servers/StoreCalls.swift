// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// Blocks until a store has called back, and returns what it passed.
func waitForStore<T: Sendable>(_ submit: (@escaping @Sendable (T) -> Void) -> Void) -> T? {
    let done = DispatchSemaphore(value: 0)
    let result = Mutex<T?>(nil)
    submit { value in
        result.withLock { $0 = value }
        done.signal()
    }
    done.wait()
    return result.withLock { $0 }
}

extension SimulatedNode {
    /// Whether an injected fault can have caused an error of this node's store.
    func hasFault(explaining error: any Error) -> Bool {
        disk.isDead || isCorrupt || (disk.hasRefusedWrite && StoreError(error).isIOError)
    }

    /// Whether a fault explains the failure of an operation after which the server carries on.
    func mayFailOperation(with error: any Error) -> Bool {
        hasFault(explaining: error) || StoreError(error) == .diskFull
            || store?.reader.suspension != nil
            || (usesCorruptNotes && StoreError(error).isCorruptOrReadOnly)
    }

    /// Whether a failure reports local metadata that an injected fault has destroyed.
    ///
    /// Only one such report is accepted after each fault.
    func acceptLostNote(_ operation: String, _ error: any Error) -> Bool {
        guard operation == "load the permanent records", "\(error)".contains("corrupt notes") else {
            return false
        }
        return exchange(&mayReportLostNote, with: false)
    }

    /// Reads from the store for a caller that can do without the result.
    ///
    /// An error returns nil, and fails the run unless an injected fault explains it.
    func readStore<Value>(reportingTo log: RunLog, _ read: (Store) throws -> Value?) -> Value? {
        guard let store else { return nil }
        do { return try read(store) } catch {
            if !hasFault(explaining: error) { log.fail("\(name): \(error)") }
            return nil
        }
    }
}

extension StoreError {
    /// Whether the client knows that this attempt wrote nothing.
    var isDefiniteRefusal: Bool {
        switch self {
        case .refused, .diskFull, .busy, .leaving: true
        default: false
        }
    }

    /// Whether this is any kind of `SQLITE_IOERR`, which a failing disk returns once.
    var isIOError: Bool {
        if case .database(let code, _) = self { code & 0xff == 10 } else { false }
    }

    /// Whether this is any kind of `SQLITE_CORRUPT` or `SQLITE_READONLY`.
    var isCorruptOrReadOnly: Bool {
        if case .database(let code, _) = self { [11, 8].contains(code & 0xff) } else { false }
    }

    /// Whether a full disk can cause this error at startup, where a rebuild needs space too.
    var mayBeLackOfSpace: Bool {
        if case .unusable = self { true } else { self == .diskFull }
    }
}
