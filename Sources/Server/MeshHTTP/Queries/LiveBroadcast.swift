// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOCore
internal import Synchronization

/// Encodes each change of a live result once, and sends it with one task for each event loop.
///
/// It never waits for a client. A stream that is busy, is relayed to another shard or has to end is
/// left to its own task.
final class LiveBroadcast: LiveDelivery {
    private struct State {
        var streams: [ObjectIdentifier: LiveStream] = [:]
        var isRunning: Bool = false
        var isDue: Bool = false
    }

    private typealias Send = (stream: LiveStream, connection: BodyChannel, part: BodyChannel.Part)

    private let executor: any TaskExecutor
    private let state: Mutex<State> = Mutex(State())

    init(executor: any TaskExecutor) { self.executor = executor }

    func add(_ stream: LiveStream) {
        state.withLock { $0.streams[ObjectIdentifier(stream)] = stream }
    }

    func remove(_ stream: LiveStream) {
        state.withLock { $0.streams[ObjectIdentifier(stream)] = nil }
    }

    func resultMayHaveChanged() {
        let wasRunning: Bool = state.withLock { state in
            state.isDue = true
            return exchange(&state.isRunning, with: true)
        }
        if wasRunning { return }
        Task(executorPreference: executor) { [self] in
            while let streams = takeDueStreams() { await update(streams) }
        }
    }

    private func takeDueStreams() -> [LiveStream]? {
        state.withLock { state in
            state.isRunning = exchange(&state.isDue, with: false)
            return state.isRunning ? Array(state.streams.values) : nil
        }
    }

    private func update(_ streams: [LiveStream]) async {
        let claimed: [(stream: LiveStream, sent: LiveResult)] = streams.compactMap { stream in
            stream.claim().map { (stream, $0) }
        }
        // A persistent error recurs in each stream's own task, and ends the stream.
        guard let next = try? await claimed.first?.stream.query.current() else {
            for (stream, sent) in claimed { stream.release(at: sent, isBehind: true) }
            return
        }
        var partsByTag: [String: BodyChannel.Part] = [:]
        var sendsByLoop: [ObjectIdentifier: [Send]] = [:]
        for (stream, sent) in claimed {
            guard let connection = stream.writer.connection,
                (try? stream.query.isAuthorized()) == true
            else {
                stream.release(at: sent, isBehind: true)
                continue
            }
            let part: BodyChannel.Part =
                partsByTag[sent.tag] ?? BodyChannel.Part(LiveEvents.changes(from: sent, to: next))
            partsByTag[sent.tag] = part
            sendsByLoop[ObjectIdentifier(connection.eventLoop), default: []].append(
                (stream, connection, part))
        }
        let tasks: [EventLoopFuture<Void>] = sendsByLoop.values.map { sends in
            sends[0].connection.eventLoop.submit {
                for (stream, connection, part) in sends where !stream.hasEnded {
                    connection.write(part) { stream.release(at: next) }
                }
            }
        }
        // An update that began sooner would find every stream busy. These tasks do not throw.
        for task in tasks { try? await task.get() }
    }
}
