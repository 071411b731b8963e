// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRuntime
internal import MeshSQLite
internal import MeshStore

/// The in-memory state of one server process: the production runtime and its pending requests.
final class ServerProcess {
    let storage: RecoveringStore
    let mailbox: Mailbox
    let runtime: NodeRuntime
    var driver: EngineDriver
    var isStepping: Bool = false
    /// When the store will have finished its queue.
    var storeIdleAt: Instant
    var stall = DiskStall()
    /// The clients' requests that have no response yet, by number.
    var calls: [Int: Servers.Call] = [:]
    var ackWaiters: [Int: (AckTracker.Status) -> Void] = [:]
    private var lastCall: Int = 0

    var store: Store { storage.store }

    /// Starts the runtime as `meshd` does. The engine's first inputs then wait in the mailbox.
    init(_ storage: RecoveringStore, on disk: SimulatedDisk, scheduler: Scheduler)
        throws(StartupError)
    {
        self.storage = storage
        mailbox = Mailbox(clock: scheduler.clock)
        runtime = NodeRuntime(
            store: storage.store, scheduler: mailbox,
            marker: SimulatedMarker(files: SimulatedFiles(disk: disk)))
        try runtime.start(observers: mailbox.observers)
        var settings = NodeRuntime.Settings(port: 7374)
        settings.seeds = storage.store.reader.identity.seeds.compactMap { Address($0) }
        settings.tuning.rewriteInterval = .seconds(5)
        driver = runtime.makeDriver(settings, random: scheduler.draw)
        storeIdleAt = scheduler.now
    }

    func nextCallNumber() -> Int {
        lastCall += 1
        return lastCall
    }

    /// Closes the store, and releases the callbacks that hold this process and other components.
    func end() {
        runtime.stop()
        store.close()
        store.observe(StoreObservers())
        _ = mailbox.takeMail()
        (calls, ackWaiters, stall) = ([:], [:], DiskStall())
    }
}
