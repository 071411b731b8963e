// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshStore
import MeshTesting
import Testing

@testable import MeshRules

@Suite struct `A patch of a removed object` {
    private let key: RecordKey
    private let patch: Write

    init() throws {
        key = try RecordKey("p")
        patch = Write(.patch(Array(#"{"b":2}"#.utf8)), key)
    }

    private func refusal(of writes: [Write], afterExpiry: Bool) async throws -> WriteRefusal? {
        let store = try await MergeSite().one
        try await store.put(#"{"a":1}"#)
        var removal = Write(Write.Effect.delete, key)
        removal.isExpiry = afterExpiry
        _ = try await store.writer.write(WriteRequest(scope: cards, writes: [removal]))
        do {
            _ = try await store.writer.write(WriteRequest(scope: cards, writes: writes))
            return nil
        } catch {
            guard case .refused(let refusal) = error else { throw error }
            return refusal
        }
    }

    @Test func `is refused only if the object has expired`() async throws {
        #expect(try await refusal(of: [patch], afterExpiry: true) == .expired(key))
        #expect(try await refusal(of: [patch], afterExpiry: false) == nil)
    }

    @Test func `creates the object if it has a time to live or a condition`() async throws {
        var (expiring, conditional) = (patch, patch)
        expiring.ttlSeconds = 60
        conditional.condition = .hasNoValue
        #expect(try await refusal(of: [expiring], afterExpiry: true) == nil)
        #expect(try await refusal(of: [conditional, patch], afterExpiry: true) == nil)
    }
}
