// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// What an operator asks another server, which answers by itself, wherever it stands.
extension Routes {
    /// How long a server has to answer.
    private static let patience = Duration.seconds(10)

    func ask(_ call: Call) async throws -> Response {
        let word = call.request.parameter("question") ?? "status"
        guard let topic = Inquiry.Topic(name: word) else {
            let topics = Inquiry.Topic.allCases.map(\.name).joined(separator: ", ")
            throw Problem(.badSubject, "'\(word)' is no question; there are: \(topics)")
        }
        let own = node.certificate
        let subject = call.request.parameter("subject") ?? "\(own.ticket.site)/\(own.ticket.node)"
        guard subject.utf8.count <= 255 else { throw Problem(.badSubject, "at most 255 bytes") }
        let (line, asked) = try server(
            try Self.subject(call.last), among: try await peers().peers)
        if asked.node == own.node { return Self.response(await answer(topic, subject)) }
        guard store.mayAsk else {
            throw Problem.forbidden("only servers of the centre ask others: ask there")
        }
        let end = ContinuousClock.now + Self.patience
        // One question at a time: a later one takes the place of the one before.
        while !turns.take(asked.node) {
            guard ContinuousClock.now < end else {
                throw Problem(.busy, "others are asking \(line.site)/\(line.node)")
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        defer { turns.give(asked.node) }
        let number = UInt64.random(in: .min ... .max)
        try await store.ask(Inquiry(number: number, topic, subject: subject), to: asked)
        while ContinuousClock.now < end {
            if let answer = try store.answer(of: asked), answer.number == number {
                return Self.response((answer.status, answer.body))
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw Problem(
            .unanswered,
            "\(line.site)/\(line.node) has not answered within 10 s (run: meshctl why \(line.node))"
        )
    }

    private static func response(_ answer: (status: UInt16, body: [UInt8])) -> Response {
        let type = answer.status < 400 ? "application/json" : "application/problem+json"
        return Response(
            status: HTTPResponseStatus(statusCode: Int(answer.status)),
            headers: [.contentType: type], body: .bytes(ByteBuffer(bytes: answer.body)))
    }

    /// What this server's own API would say.
    func answer(_ topic: Inquiry.Topic, _ subject: String) async -> (status: UInt16, body: [UInt8])
    {
        let response: Response
        do {
            response =
                switch topic {
                case .status: try Self.json(try await status())
                case .why: try Self.json(try await why(subject))
                case .discovery: try Self.json(try await discovery())
                case .logs: try Self.json(log)
                }
        } catch { response = Self.answer(error) }
        guard case .bytes(let buffer) = response.body else { return (500, []) }
        let bytes = Array(buffer.readableBytesView)
        guard bytes.count <= Record.bodyBytesMax - 64 else {
            let problem = Problem.tooLarge(
                "the answer has \(bytes.count) bytes", Record.bodyBytesMax)
            return (UInt16(problem.status), (try? MeshJSON.encode(problem)).map { Array($0) } ?? [])
        }
        return (UInt16(clamping: response.status.code), bytes)
    }

    /// The last lines of the log, as many as an answer holds.
    private var log: LogLinesView {
        var (lines, left) = ([String](), Record.bodyBytesMax / 2)
        for line in logTail().reversed() {
            left -= line.utf8.count
            guard left > 0 else { break }
            lines.append(line)
        }
        return LogLinesView(node: node.certificate.ticket.node, lines: lines.reversed())
    }

    /// Answers what servers of the centre ask, until the task is cancelled.
    func answerInquiries() async {
        // A busy server looks four times a second, an idle one after a change.
        guard let wakes = try? node.changes.subscribe() else { return }
        for await _ in wakes {
            for (asker, inquiry) in (try? store.inquiries()) ?? [] {
                let (status, body) = await answer(inquiry.topic, inquiry.subject)
                let answer = Inquiry.Answer(number: inquiry.number, status: status, body: body)
                // On a full disk nothing can be said; the asker sees that by the report.
                try? await store.answer(asker, answer)
            }
            try? await Task.sleep(for: .milliseconds(250))
        }
    }
}

/// Servers that are being asked.
final class AskingTurns: Sendable {
    private let busy = Mutex<Set<NodeID>>([])

    /// Whether nobody else asks it.
    func take(_ node: NodeID) -> Bool { busy.withLock { $0.insert(node).inserted } }

    func give(_ node: NodeID) { busy.withLock { _ = $0.remove(node) } }
}
