// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Writes a source's dead letters to the mesh, but never over a newer value or deletion.
struct MessageReplayer: Sendable {
    private static let superseded =
        "superseded: the record was written or deleted after this message arrived"

    let mapper: MessageMapper
    let writer: MessageWriter
    let letters: DeadLetters<Message>

    func serveRequests() async throws {
        try await letters.serve { try await replay($0, entry: $1) }
    }

    /// Returns nil if the dead letter can be removed, or else the reason for keeping it.
    private func replay(_ message: Message, entry: DeadLetterIndex.Entry) async throws -> String? {
        // Check for a newer write before mapping, because no corrected mapping would help then.
        if entry.letter.superseded == true, let record = mapper.address(of: message),
            Self.overwrites(try await writer.mesh.mergeKind(of: record.namespace))
        {
            return Self.superseded
        }
        let write: MappedWrite?
        do { write = try mapper.write(for: message) } catch { return error.description }
        guard let write else { return nil }
        guard Self.overwrites(try await writer.mergeKind(for: write)) else {
            return try await writer.writeOrRefusal([write], fallbackKey: UUID().uuidString)
        }
        do {
            return try await overwrite(with: write, entry: entry)
        } catch let problem as Problem where problem.refusesRequest {
            return problem.isConflict ? Self.superseded : describe(problem)
        }
    }

    private static func overwrites(_ mergeKind: String?) -> Bool {
        mergeKind == "register" || mergeKind == "fields"
    }

    private func overwrite(with write: MappedWrite, entry: DeadLetterIndex.Entry) async throws
        -> String?
    {
        let record = mapper.address(of: write)
        var history = try await letters.store.history(of: record)
        let state = try await writer.mesh.state(before: write)
        guard let attempt = history.begin(entry, over: state, requestKey: UUID().uuidString) else {
            return Self.superseded
        }
        try await letters.store.save(history, of: record)
        let etag = try await writer.write(write, as: attempt)
        try await letters.supersede([record], before: entry.letter)
        try await letters.store.save(ReplayHistory(result: etag), of: record)
        return nil
    }
}
