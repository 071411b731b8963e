// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshClient
import MeshProcess
import MeshSetup
import Synchronization
import UnixSignals

/// Runs each node of a development mesh in its own process, so that one can be killed.
final class DevSupervisor: Sendable {
    private enum Event: Sendable {
        case ready(banner: String)
        case start([DevNode])
        case exited(String)
        case stop((any Error)?)
    }

    let nodes: [DevNode]
    private let layout: DevLayout
    private let processes = Mutex<[String: pid_t]>([:])
    private let events: AsyncStream<Event>
    private let continuation: AsyncStream<Event>.Continuation

    init(nodes: [DevNode], layout: DevLayout) {
        (self.nodes, self.layout) = (nodes, layout)
        // The loop in `run` waits for nothing else, so events do not accumulate.
        (events, continuation) = AsyncStream.makeStream(of: Event.self)
    }

    /// The process IDs by node name.
    var running: [String: pid_t] { processes.withLock { $0 } }

    var failoverCommands: String {
        let stops: [String] = running.sorted { $0.key < $1.key }.map {
            "  kill \($1)  # stop \($0)\n"
        }
        let restart: String = "  kill -USR1 \(getpid())  # restart the stopped servers\n\n"
        return "Try failover:\n\n\(stops.joined())\(restart)"
    }

    /// Starts a node unless it is running.
    func start(_ node: DevNode) { continuation.yield(.start([node])) }

    func crash(_ node: DevNode) {
        if let process = running[node.name] { kill(process, SIGKILL) }
    }

    /// Runs until a signal or a failure has ended every node.
    ///
    /// - Parameter setUp: runs once the mesh has formed, and returns the text to print.
    func run(setUp: @escaping @Sendable () async throws -> String) async throws {
        let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint, .sighup, .sigusr1)
        let watchers: [Task<Void, Never>] = [
            Task {
                for await signal in signals {
                    continuation.yield(signal == .sigusr1 ? .start(nodes) : .stop(nil))
                }
            },
            Task {
                do {
                    try await waitUntilFormed()
                    continuation.yield(.ready(banner: try await setUp()))
                } catch { continuation.yield(.stop(error)) }
            },
        ]
        defer { for watcher in watchers { watcher.cancel() } }
        var (isReady, isStopping) = (false, false)
        var failure: (any Error)?
        continuation.yield(.start(nodes))
        for await event in events {
            switch event {
            case .start(let wanted):
                for node in wanted where running[node.name] == nil && !isStopping {
                    let process: pid_t = try spawn(node)
                    processes.withLock { $0[node.name] = process }
                    if isReady { report("\(node.name) restarted as process \(process)") }
                }
            case .ready(let banner):
                isReady = true
                StandardStream.output.write(banner.utf8)
                report("ready")
            case .stop(let cause):
                if !isStopping { failure = cause }
                isStopping = true
                for process in running.values {
                    for signal in [SIGTERM, SIGCONT] { kill(process, signal) }
                }
            case .exited(let name):
                processes.withLock { $0[name] = nil }
                guard !isStopping else { break }
                if isReady {
                    report("\(name) stopped (restart it with: kill -USR1 \(getpid()))")
                } else {
                    continuation.yield(.stop(SetupError("\(name) failed to start")))
                }
            }
            if isStopping, running.isEmpty { break }
        }
        if let failure { throw failure }
    }

    private func spawn(_ node: DevNode) throws -> pid_t {
        let forward: @Sendable (String) -> Void = { line in
            guard line != "meshd: ready" else { return }
            StandardStream.errors.write("\(node.name): \(line)\n".utf8)
        }
        return try ChildProcess(settings: node.source, line: forward) { [continuation] _ in
            continuation.yield(.exited(node.name))
        }.id
    }

    /// Waits until every node has the namespaces and sees the others of its site.
    private func waitUntilFormed() async throws {
        let deadline: ContinuousClock.Instant = .now + .seconds(30)
        for node in nodes {
            let client: NodeClient = node.admin(timeout: .seconds(5))
            while (try? await hasJoined(node.site, client)) != true {
                guard .now < deadline else {
                    return report("\(node.name) does not see every server (run: meshctl peers)")
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    private func hasJoined(_ site: String, _ client: NodeClient) async throws -> Bool {
        let known: [String] = try await client.namespaces().namespaces.map(\.name)
        let alive: Int = try await client.peers().peers.count {
            $0.site == site && [.own, .alive].contains($0.state)
        }
        let servers: Int = try await client.servers().servers.count
        return min(alive, servers) >= nodes.count(where: { $0.site == site })
            && layout.namespaces.allSatisfy { known.contains($0.key) }
    }
}
