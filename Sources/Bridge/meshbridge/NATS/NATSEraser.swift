// SPDX-License-Identifier: Apache-2.0

import CNATS
import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Deletes a stream's messages about records that were erased (permanently removed) from the mesh.
///
/// It tests each message instead of purging the subject, which can also hold later values and the
/// records of other namespaces or sites.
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
    /// One or more erasures with the same scope and subject filter, which share one scan.
    let erasures: [PublishedErasure]

    private var event: FeedEvent { erasures[0].event }

    func run() throws -> DeliveryOutcome {
        do {
            try stream.probe("STREAM.MSG.GET")
            let last = try stream.requireState().last
            try forEachSubject { try erase($0, through: last) }
            return .confirmed
        } catch let denial as NATSConnection.Denial { return .refused(denial.description) }
    }

    private func forEachSubject(_ visit: (String) throws -> Void) throws {
        guard route.template.variables.contains(.key) else {
            return try visit(route.destination(of: event))
        }
        let first = try page(at: 0)
        // Visit the pages in reverse, because emptying a subject shifts the later offsets.
        let offsets = stride(from: first.count, to: first.total, by: max(1, first.count))
        for offset in offsets.reversed() { try page(at: offset).erased.forEach(visit) }
        try first.erased.forEach(visit)
    }

    private func page(at offset: Int) throws -> (erased: [String], count: Int, total: Int) {
        let request = Request(subjects_filter: route.filter(for: event), offset: offset)
        let response = try call("INFO", [request])[0]
        let subjects = response.state?.subjects ?? [:]
        let erased = subjects.keys.filter { subject in
            guard let key = route.key(in: subject, scopeOf: event) else { return false }
            return erasures.contains { $0.matches(key) }
        }
        return (erased, subjects.count, response.total ?? 0)
    }

    private func erase(_ subject: String, through last: UInt64) throws {
        var scan = SubjectScan(through: last)
        while !scan.starts.isEmpty {
            try Task.checkCancellation()
            let requests = scan.starts.map { Request(seq: $0, next_by_subj: subject) }
            let messages = try call("MSG.GET", requests).map(\.message)
            let visits = scan.advance(found: messages.map { $0?.seq })
            for case (let message?, true) in zip(messages, visits)
            where PublishedErasure.any(of: erasures, covers: Array(message.data ?? Data())) {
                try delete(message.seq)
            }
        }
    }

    private func delete(_ sequence: UInt64) throws {
        try stream.probe("STREAM.MSG.DELETE")
        do {
            _ = try call("MSG.DELETE", [Request(seq: sequence)])
        } catch let error as NATSConnection.Denial {
            // A consumer or a limit may have removed it meanwhile.
            if try stream.entry(sequence) != nil { throw error }
        }
    }

    private func call(_ operation: String, _ requests: [Request]) throws -> [Response] {
        let responses: [Response] = try stream.connection.request(
            "STREAM.\(operation).\(stream.name)", each: requests)
        for error in responses.compactMap(\.error) {
            let reason = "NATS: cannot erase from \(stream.name): \(error.description ?? "error")"
            switch jsErrCode(rawValue: error.err_code ?? 0) {
            case JSNoMessageFoundErr, JSSequenceNotFoundErr: continue
            case JSStreamMsgDeleteFailed: throw NATSConnection.Denial(description: reason)
            default: throw BridgeError(reason)
            }
        }
        return responses
    }
}
