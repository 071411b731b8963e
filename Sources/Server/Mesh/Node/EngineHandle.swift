// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRuntime
internal import Synchronization

/// The engine's thread-safe inbox, which `EngineLoop` drains.
///
/// The inbox needs no limit of its own. `LinkHandler` limits the peers' messages, and every other
/// item is a timer, a response that the engine asked for, or a query whose caller awaits the reply.
final class EngineHandle: Sendable {
    enum Item: Sendable {
        case input(Input)
        case snapshot(CheckedContinuation<NodeSnapshot, Never>)
        case purgeConditions(CheckedContinuation<PurgeConditions, Never>)
        case neighbours(CheckedContinuation<Neighbours, Never>)
        case contacts([Scope], CheckedContinuation<[NodeID: SiteReach.Contact]?, Never>)
        /// Asks the loop to pass the current membership to `ContentQueue` and `ShardService`.
        case publishMembership
    }

    typealias Wakeup = @Sendable () -> Void

    private struct State {
        var items: [Item] = []
        var wakeup: Wakeup?
        var isClosed: Bool = false
        /// Whether an item must not wait for the next tick.
        var isUrgent: Bool = false
        /// Whether the loop has been woken and has not taken the items yet.
        var isWoken: Bool = false
        var openBatches: Int = 0

        mutating func takeWakeup() -> Wakeup? {
            guard isUrgent, !isWoken, let wakeup else { return nil }
            isWoken = true
            return wakeup
        }
    }

    /// Lazy inputs wake the loop once this many wait.
    private static let lazyItemsMax: Int = 64

    private let state = Mutex(State())
    /// The servers that have left, were replaced or were revoked, as of `publishMembership`.
    let departed: Mutex<Set<NodeID>> = Mutex([])

    /// - Parameter isLazy: whether the input may wait for the next one that wakes the loop.
    /// - Returns: false once the node stops.
    @discardableResult
    func post(_ input: Input, isLazy: Bool = false) -> Bool { send(.input(input), isLazy: isLazy) }

    /// Holds back the wake-ups for the store's results until `body` returns.
    func batching(_ body: () -> Void) {
        state.withLock { $0.openBatches += 1 }
        body()
        update { $0.openBatches -= 1 }
    }

    /// Sets the function that makes the loop call `take`.
    func attach(_ wakeup: @escaping Wakeup) { update { $0.wakeup = wakeup } }

    /// Exchanges the queued items for an empty buffer.
    ///
    /// - Returns: false if these are the last items.
    func take(into buffer: inout [Item]) -> Bool {
        state.withLock { state in
            swap(&state.items, &buffer)
            (state.isUrgent, state.isWoken) = (false, false)
            if state.isClosed { state.wakeup = nil }
            return !state.isClosed
        }
    }

    func publishMembership() { _ = send(.publishMembership) }

    /// The engine's state after every input posted so far. It is empty once the node stops.
    func snapshot() async -> NodeSnapshot { await query(Item.snapshot, or: NodeSnapshot()) }

    func neighbours() async -> Neighbours { await query(Item.neighbours, or: Neighbours()) }

    /// The site's other members, with their inclusions of `scopes`; nil once the node stops.
    func contacts(including scopes: [Scope]) async -> [NodeID: SiteReach.Contact]? {
        await query({ .contacts(scopes, $0) }, or: nil)
    }

    func purgeConditions() async -> PurgeConditions {
        await query(Item.purgeConditions, or: PurgeConditions())
    }

    /// Drops the queued inputs. None of them was acknowledged, so peers will send them again.
    func close() {
        update { state in
            state.items.removeAll { if case .input = $0 { true } else { false } }
            (state.isClosed, state.isUrgent) = (true, true)
        }
    }

    /// Responds to the queued queries of a closed handle whose engine never ran.
    func refuseQueries() {
        for item in state.withLock({ exchange(&$0.items, with: []) }) {
            switch item {
            case .snapshot(let reply): reply.resume(returning: NodeSnapshot())
            case .purgeConditions(let reply): reply.resume(returning: PurgeConditions())
            case .neighbours(let reply): reply.resume(returning: Neighbours())
            case .contacts(_, let reply): reply.resume(returning: nil)
            case .input, .publishMembership: break
            }
        }
    }

    private func update(_ change: (inout State) -> Void) {
        let wakeup: Wakeup? = state.withLock { state in
            change(&state)
            return state.takeWakeup()
        }
        wakeup?()
    }

    private func send(_ item: Item, isLazy: Bool = false) -> Bool {
        let (isQueued, wakeup): (Bool, Wakeup?) = state.withLock { state in
            guard !state.isClosed else { return (false, nil) }
            state.items.append(item)
            if !isLazy || state.items.count >= Self.lazyItemsMax { state.isUrgent = true }
            return (true, state.openBatches > 0 && Self.isBatched(item) ? nil : state.takeWakeup())
        }
        wakeup?()
        return isQueued
    }

    /// Whether `batching` may delay an item. Ticks and messages must not wait for a hanging disk.
    private static func isBatched(_ item: Item) -> Bool {
        switch item {
        case .input(.committed), .input(.acknowledge), .input(.ingested): true
        default: false
        }
    }

    private func query<Value: Sendable>(
        _ item: (CheckedContinuation<Value, Never>) -> Item, or fallback: Value
    ) async -> Value {
        await withCheckedContinuation { reply in
            if !send(item(reply)) { reply.resume(returning: fallback) }
        }
    }
}
