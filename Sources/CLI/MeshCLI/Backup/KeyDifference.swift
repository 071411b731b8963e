// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshReplication

/// What a key holds, in a backup or on a server.
struct KeyValues {
    struct Value: Hashable {
        let contentType: String
        let body: [UInt8]

        /// The value to compare. Two uploads of one file differ in metadata, so a file is reduced
        /// to its hash and media type.
        var content: Value {
            guard let head = FileHead(contentType: contentType, body: body) else { return self }
            return Value(contentType: contentType, body: Array("\(head.hash) \(head.type)".utf8))
        }
    }

    let key: [UInt8]
    /// One value, or all the entries of a log that share the key. The visible one comes first.
    var values: [Value]
    /// The key's ETag on the server, which makes the restoring write conditional.
    var etag = ""
    /// Whether an operator has since erased this value for good, so it must not be restored.
    var isErased = false
    /// How long the backup's value has left to live; nil if it is permanent.
    var secondsLeft: Int64?
    var willExpire = false
}

/// How one key differs between a backup and a server, and the writes that undo it.
struct KeyDifference {
    enum Kind: CaseIterable {
        case unchanged, deleted, changed, added
        /// The merge kind allows no write that would restore the key.
        case irreversible
    }

    let kind: Kind
    private(set) var writes: [BatchWrite] = []

    /// - Parameters:
    ///   - old: nil if the backup has no value for the key.
    ///   - live: nil if the server has none.
    init(key: [UInt8], old: KeyValues?, live: KeyValues?, merge: MergeKind) {
        let key = String(decoding: key, as: UTF8.self)
        guard let old, let wanted = old.values.first else {
            kind = .added
            if [.register, .fields].contains(merge) {
                writes = [BatchWrite(op: "delete", key: key, ifMatch: live?.etag)]
            }
            return
        }
        let hasGainedTTL: Bool = old.secondsLeft == nil && live?.willExpire == true
        if !hasGainedTTL,
            Set(old.values.map(\.content)).isSubset(of: live?.values.map(\.content) ?? [])
        {
            kind = .unchanged
        } else if merge == .counter {
            let amounts = Self.increments(from: live?.values.first, to: wanted)
            kind = amounts == nil ? .irreversible : live == nil ? .deleted : .changed
            writes = (amounts ?? []).map { BatchWrite(op: "increment", key: key, by: $0) }
        } else if merge == .log, live != nil {
            kind = .irreversible
        } else {
            kind = live == nil ? .deleted : .changed
            writes = [
                BatchWrite(
                    op: "put", key: key, contentType: wanted.contentType,
                    base64: Data(wanted.body).base64EncodedString(), ifMatch: live?.etag,
                    ifAbsent: live == nil ? true : nil)
            ]
            writes[0].ttl = old.secondsLeft.map { "\($0)s" }
        }
    }

    /// Returns the increments that take a counter to `wanted`; nil for a bad value or an overflow.
    private static func increments(from live: KeyValues.Value?, to wanted: KeyValues.Value)
        -> [Int64]?
    {
        func total(_ value: KeyValues.Value) -> Int64? {
            (try? JSONDecoder().decode([String: Int64].self, from: Data(value.body)))?["value"]
        }
        guard let wanted = total(wanted) else { return nil }
        // An increment cannot be zero, so it takes two to create a counter at zero.
        guard let live else { return wanted == 0 ? [1, -1] : [wanted] }
        guard let current = total(live) else { return nil }
        let (amount, overflows) = wanted.subtractingReportingOverflow(current)
        return overflows ? nil : [amount]
    }
}
