// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshStore
package import MeshTrust
internal import Synchronization

private final class ShardState: Sendable {
    let relay = Relay()
    /// The engine's latest shard map, and the gateway: the server that links to other sites.
    let view = Mutex<(map: ShardMap, gateway: NodeID?)>((ShardMap([:]) { _ in false }, nil))
    let needsOtherShards = Atomic<Bool>(false)
    let handlers = Mutex<[String: @Sendable (RelayCall) async throws -> Void]>([:])
}

/// Remote calls between the shards of the centre. Each shard serves a hash range of sites.
/// The API and the messages call a shard a partition.
package struct ShardService: Sendable {
    private static let replyTimeout = Duration.seconds(5)

    let store: StoreReader
    let sources: FleetSources
    let handOver: HandOverReceiver
    private let state = ShardState()

    var relay: Relay { state.relay }

    /// This server's site, which is the name of its shard.
    package var localShard: String { store.site }

    /// Which shard owns which sites. At most a second old.
    package var map: ShardMap { state.view.withLock { $0.map } }

    /// False until the engine has started. The API listens earlier, and `map` is empty until then.
    package var hasMap: Bool { state.view.withLock { $0.gateway != nil } }

    package func waitForMap() async throws {
        if hasMap { return }
        sources.engine.publishMembership()
        // The engine works in order, so the map is published once the snapshot returns.
        _ = await sources.engine.snapshot()
        guard hasMap else {
            throw MeshError(.partitionUnavailable, "this server is not running; use another")
        }
    }

    /// Whether this is a central server that needs other shards to see every site.
    package var needsOtherShards: Bool { state.needsOtherShards.load(ordering: .acquiring) }

    /// Whether no other shard is responsible for a site.
    package func serves(_ site: String) -> Bool {
        !needsOtherShards || map.ownedRange(of: site).owner == localShard
    }

    /// - Returns: the ranges that this shard owns; nil unless `needsOtherShards`.
    func update(_ map: ShardMap, gateway: NodeID) -> [SiteRange]? {
        let needsOtherShards: Bool =
            store.fleetConfig.certificate.ticket.isCentral && map.needsOtherShards(from: localShard)
        state.view.withLock { view in
            view = (map, gateway)
            state.needsOtherShards.store(needsOtherShards, ordering: .releasing)
        }
        return needsOtherShards ? map.ranges(ownedBy: localShard) : nil
    }

    // MARK: Calling

    package func open(_ topic: String, at shard: String) throws -> RelayCall {
        let gateway = shard == localShard ? nil : state.view.withLock { $0.gateway }
        return try state.relay.open(topic, at: shard, gateway: gateway)
    }

    func request<Reply: Decodable>(
        _ topic: Topic, _ body: some Encodable, at shard: String
    ) async throws -> Reply {
        let call = try open(topic.rawValue, at: shard)
        try await call.send(Array(try JSONEncoder().encode(body)))
        return try JSONDecoder().decode(Reply.self, from: Data(try await call.expect()))
    }

    /// Runs `ask` for every shard that owns sites, this one included, at the same time. Returns the
    /// results by shard, and the ranges that have no result.
    package func gather<Value: Sendable>(
        _ ask: @escaping @Sendable (String) async throws -> Value
    ) async -> (values: [String: Value], missing: [MissingRange]) {
        let ownedRanges = map.ownedRanges
        let results = await each(of: Set(ownedRanges.compactMap(\.owner)), ask)
        let missing = ownedRanges.compactMap { owned -> MissingRange? in
            switch owned.owner.flatMap({ results[$0] }) {
            case .success: nil
            case .failure(let error): MissingRange(owned, error)
            case nil: MissingRange(owned, nil)
            }
        }
        return (results.compactMapValues { try? $0.get() }, missing)
    }

    /// Runs `ask` for some shards at the same time. A slow one fails with a timeout.
    package func each<Value: Sendable>(
        of shards: Set<String>, within timeout: Duration? = nil,
        _ ask: @escaping @Sendable (String) async throws -> Value
    ) async -> [String: Result<Value, any Error>] {
        await withTaskGroup(of: (String, Result<Value, any Error>).self) { group in
            for shard in shards {
                group.addTask {
                    do {
                        let value = try await withTimeout(timeout ?? Self.replyTimeout) {
                            try await ask(shard)
                        }
                        return (shard, .success(value))
                    } catch { return (shard, .failure(error)) }
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    /// Cancels `work` after the timeout. Local work that cannot be cancelled still succeeds.
    private func withTimeout<Value: Sendable>(
        _ timeout: Duration, _ work: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await withThrowingTaskGroup(of: Value?.self) { group in
            group.addTask { try await work() }
            group.addTask {
                try? await sources.clock.sleep(for: timeout); return nil
            }
            defer { group.cancelAll() }
            if let value = try await group.next() ?? nil { return value }
            group.cancelAll()
            // The timer finished first. `work` may still return a value; an error is a timeout.
            if let value = try? await group.next() ?? nil { return value }
            throw RelayFailure("it did not respond within \(timeout.components.seconds) s")
        }
    }

    // MARK: Serving

    /// The calls that a node serves itself: one request and one response, in JSON.
    enum Topic: String {
        case load, locate, holdings, members, policy
    }

    /// Sets the handler of a topic. It runs on the reader threads, and its return ends the call.
    package func serve(_ topic: String, by handler: (@Sendable (RelayCall) async throws -> Void)?) {
        state.handlers.withLock { $0[topic] = handler }
    }

    /// Takes a `relay` message from a link; false if the link has to close.
    func receive(_ bytes: [UInt8], on link: LinkID) -> Bool {
        state.relay.receive(bytes, on: link, home: localShard) {
            call, shard, topic, isFromNeighbour in
            Task(executorPreference: store.readers) {
                do {
                    if shard == localShard {
                        try await handle(call, topic)
                    } else if isFromNeighbour {
                        // This server acts as the gateway, so only a direct link will do.
                        try await Self.pipe(call, state.relay.open(topic, at: shard, gateway: nil))
                    } else {
                        throw RelayFailure("the call reached \(localShard)")
                    }
                    call.close(failure: "")  // An empty text means success.
                } catch { call.close(failure: RelayFailure(error).description) }
            }
        }
    }

    private func handle(_ call: RelayCall, _ topic: String) async throws {
        func reply<Request: Decodable>(_ make: (Request) async throws -> some Encodable)
            async throws
        {
            let request = try JSONDecoder().decode(
                Request.self, from: Data(try await call.expect()))
            try await call.send(Array(try JSONEncoder().encode(try await make(request))))
        }
        switch Topic(rawValue: topic) {
        case .load: try await reply { (_: [String]) in try await directory.localWorkload() }
        case .locate: try await reply(directory.servers(named:))
        case .holdings: try await reply(handOver.replicatedScopes(of:))
        case .members: try await reply(handOver.adopt)
        case .policy: try await reply(PolicyReview(shards: self).objections(to:))
        case nil:
            guard let handler = state.handlers.withLock({ $0[topic] }) else {
                throw RelayFailure("it does not serve '\(topic)'")
            }
            try await handler(call)
        }
    }

    /// On a gateway, forwards a neighbour's call to another shard until the callee closes it.
    private static func pipe(_ caller: RelayCall, _ callee: RelayCall) async throws {
        let requests = Task {
            while let message = try await caller.receive() { try await callee.send(message) }
        }
        defer { requests.cancel() }
        while let message = try await callee.receive() { try await caller.send(message) }
    }
}

extension MissingRange {
    /// - Parameter error: why the range's owner gave no response; nil if it has no owner.
    package init(_ owned: ShardMap.OwnedRange, _ error: (any Error)?) {
        self.init(
            range: owned.range.description, partition: owned.owner,
            reason: error.map { RelayFailure($0).description } ?? "no partition covers it")
    }
}
