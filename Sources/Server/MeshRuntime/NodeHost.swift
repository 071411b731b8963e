// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
package import MeshEngine
package import MeshReplication

/// The clock and the threads of a host. Its methods may be called from any thread, and do no I/O.
package protocol RuntimeScheduler: Sendable {
    typealias Cancellation = @Sendable () -> Void

    /// The monotonic time.
    var now: Instant { get }

    /// Queues an input. The host passes inputs to `EngineDriver.step` in order, one at a time.
    ///
    /// - Returns: false if the node is stopping, so the engine will not see the input.
    @discardableResult
    func post(_ input: Input) -> Bool

    /// Runs `body`, and wakes the engine only once for the inputs that are posted meanwhile.
    func batchingPosts(_ body: () -> Void)

    /// Posts an input after a delay, and then at each interval if there is one.
    func post(_ input: Input, after delay: Duration, repeating interval: Duration?) -> Cancellation

    /// Runs work on the store.
    ///
    /// - Parameter mayBlock: whether the work waits for the disk or computes for long. If so, it
    ///   runs on a serial queue. Otherwise it only submits a job, and may run on the calling
    ///   thread.
    func runStoreWork(mayBlock: Bool, _ work: @escaping @Sendable () -> Void)

    /// Computes a pure function of each item, and returns the values in order. Many items may be
    /// divided among the cores, while the calling thread takes part.
    ///
    /// - Parameter sparingCore: whether to leave one core to the applications' requests.
    func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], sparingCore: Bool, _ transform: @Sendable (Item) -> Value
    ) -> [Value]
}

extension RuntimeScheduler {
    package func batchingPosts(_ body: () -> Void) { body() }

    package func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], sparingCore: Bool, _ transform: @Sendable (Item) -> Value
    ) -> [Value] {
        items.map(transform)
    }
}

/// The network and the files of a host. Only the engine's thread calls these, and none may block.
package protocol NodeHost {
    /// Sends encoded messages in one write. A link that has closed drops them.
    func send(_ messages: [[UInt8]], on link: LinkID)

    func close(_ link: LinkID, reason: CloseReason)

    /// Dials a peer, and later posts `linkUp`, `dialAvoided` or `dialFailed`.
    func dial(_ address: Address, avoiding avoided: Set<NodeID>)

    /// Runs a link on a tunnel, and posts what it writes as `Input.tunnel`.
    func open(_ tunnel: TunnelEnd)

    func deliver(_ event: TunnelEvent, to tunnel: TunnelID)

    /// Sends a datagram of the failure detector.
    func send(datagram: [UInt8], to address: Address)

    /// Multicasts a beacon on every interface.
    func sendBeacon(counter: UInt64)

    /// Writes to the data directory in the background.
    func save(_ change: DirectoryChange)

    /// Tells the operator, or a request that waits, what has happened.
    func report(_ event: RuntimeEvent)
}

/// What the engine has learnt that belongs in the data directory, for the next start.
package enum DirectoryChange: Sendable {
    /// A signed change of the mesh secret, which is not verified yet.
    case secret([UInt8])
    /// This server's certificate with an operator's approval, which is not verified yet.
    case approval([UInt8])
    /// The address of a peer that holds this server's storage key in escrow.
    case escrowAddress(Address)
    /// The seeds after a change of the fleet, and the receipt for that change.
    case fleet(FleetReceipt, SeedSelection)
}

package enum RuntimeEvent: Sendable {
    /// A line for the log, and the link that it concerns.
    case notice(Notice, LinkID?)
    /// Timestamps are corrected for a system clock that is this far ahead of the peers'.
    case clockCorrected(by: Duration)
    /// The response to `Input.handOver`.
    case handOverDecided(HandOver)
}
