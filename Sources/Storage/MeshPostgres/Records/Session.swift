// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// A transaction on one store, with what is needed to decode and verify its rows.
final class Session {
    let transaction: Transaction
    let trust: TrustDirectory
    let mesh: MeshID
    private let cipher: StorageCipher?
    var corruptItems: Set<CorruptItem> = []
    var recordsRead: Int = 0
    /// Log heads and record counts that are newer than their table rows; nil if the store is known
    /// to have none.
    var overlay: HotRowOverlay?

    init(_ transaction: Transaction, trust: TrustDirectory, cipher: StorageCipher?) {
        self.transaction = transaction
        overlay = transaction.overlay
        self.trust = trust
        self.cipher = cipher
        mesh = trust.root.meshID
    }

    var store: SQL { transaction.store }

    /// The table `log` with its current heads.
    var logs: SQL { overlay?.logs ?? "holdfast.log" }

    @discardableResult
    func queue(_ statement: SQL) -> Deferred<[Row]> { transaction.queue(statement) }

    @discardableResult
    func queue(for inputs: some Collection, _ statement: @autoclosure () -> SQL) -> Deferred<[Row]>
    {
        inputs.isEmpty ? Deferred { [] } : queue(statement())
    }

    func rows(_ statement: SQL) throws -> [Row] { try transaction.rows(statement) }

    func within(_ log: LogName) -> SQL {
        "store = \(store) AND scope = \(log.scope) AND author = \(log.author)"
    }

    var matchesInputLog: SQL { "store = \(store) AND scope = u.scope AND author = u.author" }

    func encrypted(_ bytes: [UInt8]) -> [UInt8] { cipher?.encrypt(bytes) ?? bytes }

    /// Returns no bytes for a corrupt ciphertext, which then fails verification.
    func decrypted(_ bytes: [UInt8]) -> [UInt8] { cipher.map { $0.decrypt(bytes) ?? [] } ?? bytes }
}

struct Span {
    let log: LogName
    let range: ClosedRange<UInt64>

    static func all(_ ranges: [LogName: [ClosedRange<UInt64>]]) -> [Span] {
        ranges.flatMap { log, ranges in ranges.map { Span(log: log, range: $0) } }
    }
}

/// A sequence number in one log, or the index of a leaf in its Merkle tree.
struct LogSlot: Hashable {
    let log: LogName
    let number: UInt64

    init(_ log: LogName, _ number: UInt64) { (self.log, self.number) = (log, number) }
}

/// These fragments turn a batch of values into a table named `u`, for a join.
extension SQL {
    static func columns(of logs: [LogName]) -> SQL {
        "\(each: logs.map(\.scope)), \(each: logs.map(\.author))"
    }

    static func inputTable(_ logs: [LogName]) -> SQL {
        "unnest(\(columns(of: logs))) u(scope, author)"
    }

    static func inputTable(_ slots: [LogSlot]) -> SQL {
        """
        unnest(\(columns(of: slots.map(\.log))), \(each: slots.map(\.number)))
        u(scope, author, number)
        """
    }

    static func inputTable(_ spans: [Span]) -> SQL {
        """
        unnest(\(columns(of: spans.map(\.log))), \(each: spans.map(\.range.lowerBound)),
        \(each: spans.map(\.range.upperBound))) u(scope, author, low, high)
        """
    }

    /// The authors of all logs of one node lie between `low` and `high`.
    static func inputTable(_ ids: [NodeLogsID]) -> SQL {
        """
        unnest(\(each: ids.map(\.scope)),
        \(each: ids.map { Author(node: $0.node, generation: WriterGeneration(0)) }),
        \(each: ids.map { Author(node: $0.node, generation: WriterGeneration(.max)) })) u(scope, low, high)
        """
    }
}

extension Scope: SQLValue {
    static var sqlType: SQLType { .text }
    var sqlBytes: [UInt8]? { Array(description.utf8) }
}

extension Author: SQLValue {
    static var sqlType: SQLType { .bytea }
    var sqlBytes: [UInt8]? {
        var writer = WireWriter(reserving: Self.byteCount)
        writer.author(self)
        return writer.bytes
    }
}

extension Row {
    /// The row's log. PostgreSQL's page checksums protect its columns.
    func log() throws -> LogName {
        var reader = WireReader(self["author"].bytes)
        guard let scope = Scope(self["scope"].text), let author = try? reader.author() else {
            throw PostgresFailure(.permanent, "a row has an invalid scope or author")
        }
        return LogName(scope: scope, author: author)
    }

    /// The log, and the number in the named column.
    func slot(_ name: StaticString) throws -> LogSlot { LogSlot(try log(), self[name].unsigned) }
}

extension Row.Column {
    var digest: Digest { Digest(bytes) ?? .zero }
    var position: FeedPosition? { isNull ? nil : FeedPosition(column: unsigned) }
    var undoBucket: UndoBucket? { isNull ? nil : UndoBucket(number: Int64(int)) }
}
