// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshClient
import MeshProcess
import MeshSetup
import UnixSignals

/// Runs each node of a development mesh in its own process, so that one can be killed.
struct DevSupervisor {
    private enum Event: Sendable {
        case formed, restart, stop
        case exited(String)
    }

    let nodes: [DevNode]
    let banner: String

    /// Returns once every node has exited.
    func run() async throws {
        // At most one event for each node and each signal is pending.
        let (events, feed) = AsyncStream.makeStream(of: Event.self)
        let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint, .sighup, .sigusr1)
        let watchers: [Task<Void, any Error>] = [
            Task {
                for await signal in signals { feed.yield(signal == .sigusr1 ? .restart : .stop) }
            },
            Task {
                try await waitUntilFormed()
                feed.yield(.formed)
            },
        ]
        defer { for watcher in watchers { watcher.cancel() } }
        var running: [String: pid_t] = [:]
        var (isFormed, isStopping) = (false, false)
        var failure: SetupError?
        feed.yield(.restart)
        for await event in events {
            switch event {
            case .restart:
                for node in nodes where running[node.name] == nil && !isStopping {
                    let process: pid_t = try start(node, feed: feed)
                    running[node.name] = process
                    if isFormed { report("\(node.name) restarted as process \(process)") }
                }
            case .formed:
                isFormed = true
                announce(running)
            case .stop:
                isStopping = true
                for process in running.values {
                    for signal in [SIGTERM, SIGCONT] { kill(process, signal) }
                }
            case .exited(let name):
                running[name] = nil
                guard !isStopping else { break }
                if isFormed {
                    report("\(name) stopped (restart it with: kill -USR1 \(getpid()))")
                } else {
                    failure = SetupError("\(name) failed to start")
                    feed.yield(.stop)
                }
            }
            if isStopping, running.isEmpty { break }
        }
        if let failure { throw failure }
    }

    private func start(_ node: DevNode, feed: AsyncStream<Event>.Continuation) throws -> pid_t {
        let forward: @Sendable (String) -> Void = { line in
            guard line != "meshd: ready" else { return }
            StandardStream.errors.write("\(node.name): \(line)\n".utf8)
        }
        return try ChildProcess(settings: node.source, line: forward) { _ in
            feed.yield(.exited(node.name))
        }.id
    }

    /// Waits until every node has the namespaces and sees all the others.
    private func waitUntilFormed() async throws {
        let deadline: ContinuousClock.Instant = .now + .seconds(30)
        for node in nodes {
            let client = NodeClient(.socket(node.data + "/admin.sock"), patience: .seconds(5))
            while (try? await hasJoinedOthers(client)) != true {
                guard .now < deadline else {
                    return report("\(node.name) does not see every node (run: meshctl peers)")
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    private func hasJoinedOthers(_ client: NodeClient) async throws -> Bool {
        let known: [String] = try await client.namespaces().namespaces.map(\.name)
        let alive: Int = try await client.peers().peers.count { [.own, .alive].contains($0.state) }
        let servers: Int = try await client.servers().servers.count
        return min(alive, servers) >= nodes.count
            && DevProvisioning.namespaces.allSatisfy { known.contains($0.key) }
    }

    private func announce(_ running: [String: pid_t]) {
        let stops: [String] = running.sorted { $0.key < $1.key }.map {
            "  kill \($1)  # stop \($0)\n"
        }
        let restart: String = "  kill -USR1 \(getpid())  # restart the stopped nodes\n\n"
        StandardStream.output.write("\(banner)Try failover:\n\n\(stops.joined())\(restart)".utf8)
        report("ready")
    }
}
