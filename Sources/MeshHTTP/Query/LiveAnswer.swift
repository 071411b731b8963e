// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshIndex
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// What an answer says at one moment, line by line, as many kiosks follow it.
struct LiveState: Sendable {
    struct Line: Equatable, Sendable {
        /// The record: its key, and the site where it is of one.
        let name: [UInt8]
        /// It as JSON.
        let record: [UInt8]
    }

    /// What a client is told of a line: it takes out all that were named, and then puts in those
    /// with a place, the first place first.
    enum Step: Equatable {
        case leave(Line)
        case enter(Line, at: Int)
        case change(Line, at: Int)
    }

    var lines: [Line] = []
    /// What it says besides: counts, and whether there is another page.
    var rest: [UInt8] = []
    /// The whole answer as JSON.
    var answer: [UInt8] = []
    /// Names the state.
    var tag = ""

    /// The steps that lead to another state.
    func steps(to next: LiveState) -> [Step] {
        let names = Set(next.lines.map(\.name))
        let places = Dictionary(
            lines.enumerated().map { ($0.element.name, $0.offset) }, uniquingKeysWith: { $1 })
        var steps = lines.filter { !names.contains($0.name) }.map { Step.leave($0) }
        // What is as it was, and in the order in which it was, stays where it is.
        var last = -1
        for (place, line) in next.lines.enumerated() {
            guard let old = places[line.name] else {
                steps.append(.enter(line, at: place))
                continue
            }
            if old > last, lines[old] == line {
                last = old
            } else {
                steps.append(.change(line, at: place))
            }
        }
        return steps
    }
}

/// Answers that are followed, each found once for all who follow it.
final class LiveAnswers: Sendable {
    /// Most questions of which the last answer is remembered, and the bytes of each.
    private static let countMax = 64
    private static let bytesMax = 1 << 20

    /// One question. Held while its answer is found, so that of many who wait one asks.
    private final class Entry: Sendable {
        let last = Mutex<(versions: [UInt64], state: LiveState)?>(nil)
    }

    private let entries = Mutex<[Query: Entry]>([:])

    /// The answer now. Where nothing has changed that it speaks of, it is the last one.
    ///
    /// Waits for the disk, but for no index that is being built.
    func state(of query: Query, _ index: FieldIndex) throws -> LiveState {
        let versions = try query.namespaces.map { try index.version(of: $0) }
        let entry = entries.withLock { entries in
            if let known = entries[query] { return known }
            if entries.count >= Self.countMax { entries = [:] }
            let entry = Entry()
            entries[query] = entry
            return entry
        }
        return try entry.last.withLock { last in
            if let known = last, known.versions == versions { return known.state }
            let state = try Self.find(query, index)
            last = (versions, state)
            return state
        }
    }

    private static func find(_ query: Query, _ index: FieldIndex) throws -> LiveState {
        var answer = try index.answer(query, patience: .zero)
        var state = LiveState()
        for (hit, joined) in answer.hits {
            var record: [UInt8] = []
            QueryWriter.record(hit, joined, query: query, bytes: &record)
            state.lines.append(
                .init(name: Array("\(hit.scope.audience) \(hit.state.key)".utf8), record: record))
        }
        state.answer = QueryWriter.json(answer, query)
        guard state.answer.count <= bytesMax else {
            throw Problem.tooLarge("the answer has \(state.answer.count) bytes", bytesMax)
        }
        state.tag = QueryWriter.tag(of: state.answer)
        answer.hits = []
        state.rest = QueryWriter.json(answer, query)
        return state
    }
}

extension Routes {
    /// The answer to a question, then what enters it, changes and leaves, for as long as the client
    /// stays.
    func follow(_ query: Query, _ call: Call) throws -> Response {
        let claim = Claim(on: feeds, for: call.access.owner)
        guard claim.take(1), let wakes = node.changes.wakes() else {
            throw Problem(.tooManyFeeds, "at most \(ChangeHub.waitersMax) feeds are open at once")
        }
        try index.prepare(for: query)
        let first = try live.state(of: query, index)
        let known = call.request.headers[.lastEventID]
        var response = Response(
            status: .ok, headers: [.contentType: "text/event-stream", .cacheControl: "no-store"],
            body: .stream { writer in
                defer { claim.release() }
                var state = first
                if known != state.tag { try await writer.write(Self.whole(state)) }
                for await _ in wakes {
                    if case .token(let token) = call.access, try !store.stands(token) { return }
                    let next: LiveState
                    do { next = try live.state(of: query, index) } catch is IndexIncomplete {
                        continue
                    }
                    try await writer.write(Self.difference(from: state, to: next))
                    state = next
                }
            })
        response.isEndless = true
        return response
    }

    private static func whole(_ state: LiveState) -> ByteBuffer {
        var buffer = ByteBuffer(string: "event: answer\nid: \(state.tag)\ndata: ")
        buffer.writeBytes(state.answer)
        buffer.writeString("\n\n")
        return buffer
    }

    /// What has changed; a comment where nothing has, so that both ends know that the line stands.
    private static func difference(from old: LiveState, to new: LiveState) -> ByteBuffer {
        guard old.tag != new.tag else { return ByteBuffer(string: ":\n\n") }
        var buffer = ByteBuffer()
        func event(_ name: String, _ line: LiveState.Line, at place: Int?) {
            buffer.writeString("event: \(name)\ndata: {")
            if let place { buffer.writeString("\"place\":\(place),") }
            buffer.writeString("\"record\":")
            buffer.writeBytes(line.record)
            buffer.writeString("}\n\n")
        }
        let steps = old.steps(to: new)
        // Counts may change alone, and where most is new the whole says it shorter.
        guard !steps.isEmpty, steps.count <= new.lines.count, old.rest == new.rest else {
            return whole(new)
        }
        for step in steps {
            switch step {
            case .leave(let line): event("leave", line, at: nil)
            case .enter(let line, let place): event("enter", line, at: place)
            case .change(let line, let place): event("change", line, at: place)
            }
        }
        buffer.writeString("event: told\nid: \(new.tag)\ndata: {}\n\n")
        return buffer
    }
}
