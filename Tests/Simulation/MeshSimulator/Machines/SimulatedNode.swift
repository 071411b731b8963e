// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshSQLite
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// A machine with a disk and a clock that can fail, and the server process that runs on it.
///
/// Only `Servers` starts and ends the process.
final class SimulatedNode {
    /// What a snapshot of a virtual machine preserves of its process.
    struct SavedProcess {
        let start: StoredStart
        let wall: UInt64
    }

    /// Memory that survives a process but not a power cut.
    final class Memory: WatermarkStore {
        private let mark = Mutex<WriteWatermark?>(nil)

        func read() -> WriteWatermark? { mark.withLock { $0 } }
        func write(_ mark: WriteWatermark) { self.mark.withLock { $0 = mark } }
        func unlock() {}
        func lose() { mark.withLock { $0 = nil } }
    }

    let index: Int
    let name: String
    /// The identity in the data directory. A running process keeps the one that it started with.
    var identity: DataDirectory.Identity
    /// The encryption key that the server escrows with its peers.
    ///
    /// Rows stay unencrypted, because random nonces would make the disks of two runs differ.
    var storageKey: StorageCipher?
    /// The peers that have confirmed that they hold `storageKey`.
    var escrowAddresses: Set<Address> = []
    let disk = SimulatedDisk()
    let clock: WallClock
    let machine = Memory()
    /// The number of writer generations (sets of logs, begun at a reboot) in one summary.
    var lineageLengthMax: Int
    var limits: SizeLimits = SizeLimits()
    /// Whether the disk was cloned from another machine, whose identity this one shares.
    var isClone: Bool = false
    /// Changes when the database is replaced by another file, but not with an image of the disk.
    var inode: Int = 0
    private var wasOpened: Bool = false
    /// Whether the machine never starts again.
    var isRetired: Bool = false
    /// Whether its database has been corrupted. A repair does not reset this.
    var isCorrupt: Bool = false
    /// Whether a fault kept this process from replacing its corrupt notes (local metadata).
    var usesCorruptNotes: Bool = false
    /// Whether a fault has corrupted the notes, and no start has reported a lost note since.
    var mayReportLostNote: Bool = false

    var server: ServerProcess?
    /// Changes whenever a process starts or ends, so that events for an earlier one are dropped.
    var process: Int = 0
    var isPaused: Bool = false
    /// When the random workload first uses this process.
    var firstRequestTime = Instant(nanoseconds: 0)

    init(index: Int, name: String, identity: DataDirectory.Identity, clock: WallClock) {
        self.index = index
        self.name = name
        self.identity = identity
        self.clock = clock
        // Runs are short, and reach lineage summaries only with two or three generations in each.
        lineageLengthMax = 2 + index % 2
    }

    var id: NodeID { identity.certificate.node }
    var site: String { identity.certificate.ticket.site }
    var isUp: Bool { server != nil }
    var engine: Engine? { server?.driver.engine }
    var store: Store? { server?.store }
    var host: String { "h\(index)" }
    var address: Address { SimulatedTrust.address(host) }

    /// Whether the node may hold a scope.
    func reads(_ scope: String) -> Bool {
        Scope(scope).map { identity.certificate.allows(.read, $0) } ?? false
    }

    /// Opens the database as a starting process does.
    ///
    /// - Parameter memory: The state of a process that continues from a snapshot of its machine.
    func openStore(
        seed: UInt64, memory: SavedProcess? = nil, notify: (StorageEvent) -> Void
    ) throws(StoreError) -> RecoveringStore {
        usesCorruptNotes = false
        let entropy = Mutex(SeededGenerator(seed: seed))
        let clock = clock
        var host = SQLiteHost { clock.wall }
        host.disk = SimulatedFiles(disk: disk)
        host.hasThread = false
        host.random = { count in
            entropy.withLock { entropy in
                (0..<count).map { _ in UInt8(truncatingIfNeeded: entropy.next()) }
            }
        }
        var memory = memory
        let storage: RecoveringStore
        do {
            storage = try RecoveringStore.open(
                path: disk.path + "mesh.sqlite", identity: identity, cipher: nil, host: host
            ) { event in
                if case .rebuildStarted = event { memory = nil }  // Only a new process rebuilds.
                if case .rebuildStarted = event { inode += 1 }
                notify(event)
            } makeStore: { records, notes in
                try Store(
                    records: records, localState: notes, identity: identity, lock: nil,
                    cipher: storageKey,
                    random: host.random, wallMilliseconds: { clock.wall }, watermarkStore: machine,
                    resumedState: memory?.start, lineageLengthMax: lineageLengthMax, limits: limits)
            }
        } catch { throw StoreError(error) }
        storage.store.identifyCopy(as: "\(inode)")
        CounterCatchUpMarker(storage.store.reader).identifyDirectory(
            origin: nil, isFirstStart: !wasOpened && !isClone)
        wasOpened = true
        storage.store.heartbeat(at: memory?.wall ?? clock.wall)
        return storage
    }
}
