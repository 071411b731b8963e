// SPDX-License-Identifier: Apache-2.0

import CNATS
import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Deletes the messages of erased records from a stream whose subjects contain the key.
///
/// It tests each message instead of purging the subject, which can also hold later values and the
/// records of other scopes.
struct NATSEraser {
    private struct Request: Encodable {
        var seq: UInt64?
        var next_by_subj: String?
        var subjects_filter: String?
        var offset: Int?
    }

    private struct Response: Decodable {
        struct State: Decodable { let subjects: [String: UInt64]? }
        struct Stored: Decodable {
            let seq: UInt64
            let data: Data?
        }

        let error: StreamResponse.Failure?
        let total: Int?
        let state: State?
        let message: Stored?
    }

    let stream: NATSStream
    let route: Route
    let erasure: PublishedErasure

    func run() throws -> DeliveryOutcome {
        do {
            let first = try page(at: 0)
            // A deletion shifts the later subjects, so those come first.
            let offsets = stride(from: first.count, to: first.total, by: max(1, first.count))
            for offset in offsets.reversed() {
                for subject in try page(at: offset).erased { try erase(subject) }
            }
            for subject in first.erased { try erase(subject) }
            return .confirmed
        } catch let denial as NATSConnection.Denial { return .refused(denial.description) }
    }

    private func page(at offset: Int) throws -> (erased: [String], count: Int, total: Int) {
        let filter = route.filter(for: erasure.event)
        let response = try call("INFO", Request(subjects_filter: filter, offset: offset))
        let subjects = response.state?.subjects ?? [:]
        let erased = subjects.keys.filter {
            route.key(in: $0, scopeOf: erasure.event).map(erasure.matches) == true
        }
        return (erased, subjects.count, response.total ?? 0)
    }

    private func erase(_ subject: String) throws {
        var next: UInt64 = 1
        while let message = try call("MSG.GET", Request(seq: next, next_by_subj: subject)).message,
            (next ..< .max).contains(message.seq)
        {
            try Task.checkCancellation()
            next = message.seq + 1
            guard erasure.covers(Array(message.data ?? Data())) else { continue }
            try stream.probe("STREAM.MSG.DELETE")
            do { _ = try call("MSG.DELETE", Request(seq: message.seq)) } catch {
                // A consumer or a limit may have removed it meanwhile.
                if try stream.entry(message.seq) != nil { throw error }
            }
        }
    }

    private func call(_ operation: String, _ request: Request) throws -> Response {
        let response: Response = try stream.connection.request(
            "STREAM.\(operation).\(stream.name)", request)
        guard let error = response.error else { return response }
        let reason = "NATS: cannot erase from \(stream.name): \(error.description ?? "error")"
        switch jsErrCode(rawValue: error.err_code ?? 0) {
        case JSNoMessageFoundErr: return response
        case JSStreamMsgDeleteFailed: throw NATSConnection.Denial(description: reason)
        default: throw BridgeError(reason)
        }
    }
}
