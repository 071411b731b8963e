// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshCore
internal import MeshRules
internal import MeshSQL
internal import MeshStore

extension SQLValue {
    /// For sequence numbers, indexes and feed positions, which are always below 2^63.
    static func sequence(_ value: UInt64) -> SQLValue { .int(Int64(clamping: value)) }
    static func bits(_ value: UInt64) -> SQLValue { .int(Int64(bitPattern: value)) }

    static func fixed(_ value: some FixedBytes) -> SQLValue {
        let words = value.bytes.withUnsafeBytes {
            $0.loadUnaligned(as: (UInt64, UInt64, UInt64, UInt64).self)
        }
        return .bytes32(words.0, words.1, words.2, words.3)
    }
}

extension LogKey {
    /// The arguments of `scope = ? AND author = ?`.
    var values: [SQLValue] { [.int(scope), .int(author)] }

    /// The arguments of `scope = ? AND author = ? AND sequence BETWEEN ? AND ?`.
    func values(in range: ClosedRange<UInt64>) -> [SQLValue] {
        [.int(scope), .int(author), .sequence(range.lowerBound), .sequence(range.upperBound)]
    }
}

extension SQLColumn {
    var sequence: UInt64 { UInt64(clamping: int) }
    var bits: UInt64 { UInt64(bitPattern: int) }
    var digest: Digest { Digest(buffer) ?? .zero }
    var position: FeedPosition? { isNull ? nil : FeedPosition(column: sequence) }

    func fixed<Value: FixedBytes>() -> Value? { Value(buffer) }
}

extension SQLRow {
    var logKey: LogKey { LogKey(scope: self["scope"].int, author: self["author"].int) }

    /// Nil if the node's ID is corrupt.
    var author: Author? {
        guard let node: NodeID = self["node"].fixed() else { return nil }
        return Author(node: node, generation: WriterGeneration(self["generation"].bits))
    }
}

extension StoreError {
    /// Whether another connection holds a lock.
    var isBusy: Bool {
        if case .database(let code, _) = self { code & 0xff == SQLITE_BUSY } else { false }
    }

    /// Whether the disk refused a write, which does not imply corruption.
    var isWriteRefusal: Bool {
        guard case .database(let code, _) = self else { return self == .diskFull }
        return [SQLITE_READONLY, SQLITE_CANTOPEN].contains(code & 0xff)
            || code & 0xff == SQLITE_IOERR && Corruption(self) == nil
    }

    /// A transaction's error, made transient if only a temporary file could not be opened.
    var transientIfCannotOpen: StoreError {
        guard case .database(let code, let message) = self, code & 0xff == SQLITE_CANTOPEN else {
            return self
        }
        return .unavailable("\(message); descriptors may have run out")
    }

    init(translating error: any Error) {
        self.init(error)
        if self != .diskFull, let error = error as? SQLError {
            self = .database(code: error.code, message: error.message)
        }
    }
}
