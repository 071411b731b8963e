// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshReplication

/// The way to the engine from any other task. `EngineLoop` reads what is sent here.
///
/// `LinkHandler` limits the peers' messages. Every other item is a response to the engine, a timer,
/// or the query of a request that waits for it, so those are bounded too and none is dropped.
struct EngineHandle: Sendable {
    enum Item: Sendable {
        case input(Input)
        case snapshot(CheckedContinuation<NodeSnapshot, Never>)
        case purgeEvidence(CheckedContinuation<PurgeEvidence, Never>)
        case neighbours(CheckedContinuation<Neighbours, Never>)
        /// The content worker and the partitions are due to get the current membership.
        case publishMembership
    }

    let items: AsyncStream<Item>
    private let continuation: AsyncStream<Item>.Continuation

    init() { (items, continuation) = AsyncStream.makeStream(of: Item.self) }

    /// - Returns: false once the node stops.
    @discardableResult
    func post(_ input: Input) -> Bool { send(.input(input)) }

    func publishMembership() { _ = send(.publishMembership) }

    /// The engine's state after every input posted so far. It is empty once the node stops.
    func snapshot() async -> NodeSnapshot { await query(Item.snapshot, or: NodeSnapshot()) }

    func neighbours() async -> Neighbours { await query(Item.neighbours, or: Neighbours()) }

    func purgeEvidence() async -> PurgeEvidence {
        await query(Item.purgeEvidence, or: PurgeEvidence())
    }

    func close() { continuation.finish() }

    /// Responds to the queued queries of a closed handle whose engine never ran.
    func refuseQueries() async {
        for await item in items {
            switch item {
            case .snapshot(let reply): reply.resume(returning: NodeSnapshot())
            case .purgeEvidence(let reply): reply.resume(returning: PurgeEvidence())
            case .neighbours(let reply): reply.resume(returning: Neighbours())
            case .input, .publishMembership: break
            }
        }
    }

    private func send(_ item: Item) -> Bool {
        if case .enqueued = continuation.yield(item) { true } else { false }
    }

    private func query<Value: Sendable>(
        _ item: (CheckedContinuation<Value, Never>) -> Item, or fallback: Value
    ) async -> Value {
        await withCheckedContinuation { reply in
            if !send(item(reply)) { reply.resume(returning: fallback) }
        }
    }
}
