// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
package import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules

extension RecordKey {
    /// Validates a key, and rejects one that a client could confuse with another by
    /// percent-decoding it once more.
    package static func unambiguous(_ bytes: [UInt8]) throws(MeshError) -> RecordKey {
        guard !hasPercentEscape(bytes) else {
            throw MeshError(
                .badKey, "the key contains a percent escape; it may be percent-encoded twice")
        }
        do { return try RecordKey(validating: bytes) } catch { throw MeshError(error) }
    }
}

/// The checks that depend on nothing but the write itself.
extension MeshWrite {
    /// Checks the key, the media type and the syntax of a JSON value.
    func validated() throws -> Write {
        let series: String? = try validatedSeries()
        let ttlSeconds: UInt32? = try TimeToLive.seconds(of: self)
        let move: RightsMove? = try validatedMove()
        try refuseFileRecords()
        let effect: Write.Effect
        switch operation {
        case .put(let body, let type):
            try validate(body, of: type)
            effect = .put(contentType: type, body: body)
        case .increment(let amount, let hasFloor): effect = .increment(amount, hasFloor: hasFloor)
        case .patch(let body): effect = .patch(body)
        // `MeshNode.put` can create ambiguous keys, which must be removable.
        case .delete: return Write(.delete, try RecordKey(validating: key), condition: condition)
        }
        let name = allowsAmbiguousKey ? try RecordKey(validating: key) : try .unambiguous(key)
        var write = Write(effect, name, condition: condition)
        write.series = series
        write.move = move
        write.ttlSeconds = ttlSeconds
        return write
    }

    var fingerprint: (verb: String, content: [UInt8]) {
        let (method, content) = operation.fingerprint
        let verb: String = method + moveFingerprint
        // Invalid durations, which may not fit an integer, are refused anyway.
        guard let seconds = try? TimeToLive.seconds(of: self) else { return (verb, content) }
        return ("\(verb);ttl=\(seconds)", content)
    }

    private var condition: Write.Condition {
        conditions.reduce(Write.Condition.none) { all, item in
            let next: Write.Condition =
                switch item {
                case .matches(let versions): .matches(versions)
                case .differs(let versions): .differs(versions)
                case .exists: .hasValue
                case .absent: .hasNoValue
                }
            return all == .none ? next : .both(all, next)
        }
    }

    private func validate(_ body: [UInt8], of type: String) throws(MeshError) {
        guard type.utf8.count <= Record.contentTypeBytesMax,
            type.utf8.allSatisfy({ (0x20...0x7e).contains($0) })
        else {
            throw MeshError(
                .badContentType,
                "the content type must be printable ASCII of at most \(Record.contentTypeBytesMax) bytes"
            )
        }
        guard !isParsedJSON, ValueSchema.isJSON(type) else { return }
        do throws(StrictJSON.Failure) { try StrictJSON.check(body) } catch {
            throw MeshError(
                .badJSON,
                "the value has type \(type) but is not valid JSON: byte \(error.offset): \(error.reason)"
            )
        }
    }
}

extension MeshWriteOptions {
    func requireKey(for writes: [MeshWrite]) throws(MeshError) {
        guard idempotencyKey == nil else { return }
        if isRetry {
            throw MeshError(
                .idempotencyKeyNeeded, "a retry needs the Idempotency-Key of its first attempt")
        }
        if isIdentifiedByKey {
            throw MeshError(.idempotencyKeyNeeded, "Mesh-Idempotency needs an Idempotency-Key")
        }
        if writes.contains(where: { $0.series != nil }) {
            throw MeshError(
                .idempotencyKeyNeeded,
                "a series needs an Idempotency-Key, so that a retry gets the same number")
        }
    }
}

extension MeshWrite.Operation {
    /// The parts of a request that its idempotency hash covers. Servers compare these hashes
    /// across releases, so they must not change.
    var fingerprint: (verb: String, content: [UInt8]) {
        switch self {
        case .put(let body, _): ("PUT", body)
        case .delete: ("DELETE", [])
        case .increment(let amount, let hasFloor):
            ("POST", Array("\(amount)\(hasFloor ? " floor" : "")".utf8))
        case .patch(let body): ("PATCH", body)
        }
    }
}
