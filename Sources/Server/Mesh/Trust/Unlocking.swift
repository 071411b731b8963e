// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
public import Logging
internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshStore
internal import MeshTransport
internal import MeshTrust
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The key that encrypts a server's records at rest.
public struct UnlockedKey: Sendable {
    let cipher: StorageCipher

    init(_ key: Bytes32) { cipher = StorageCipher(key) }

    /// Restores a key from `bytes`; nil unless there are 32 of them.
    public init?(_ bytes: [UInt8]) {
        guard let key = Bytes32(bytes) else { return nil }
        self.init(key)
    }

    /// The raw key, for passing to the next process in memory at a restart.
    public var bytes: [UInt8] { cipher.key.array }
}

/// Fetches an encrypted server's storage key from the peers that hold it in escrow, before the
/// server starts. It performs the network I/O for the state machine `KeySearch`.
public final class Unlocking: Sendable {
    private enum Item: Sendable {
        case up(LinkID, Certificate)
        case message(LinkID, [UInt8])
        case down(LinkID)
        case discovered(Address)
        case tick
        case restart
    }

    private let configuration: MeshConfiguration
    private let logger: Logger
    /// The server's locked state, not a mutex. It has the key once an operator enters a valid code.
    private let lock: ServerLock
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let clock: SystemClock = SystemClock()

    private init(_ configuration: MeshConfiguration, lock: ServerLock, logger: Logger) {
        (self.configuration, self.lock, self.logger) = (configuration, lock, logger)
    }

    /// Finds the key of a data directory's records.
    ///
    /// It waits indefinitely for a peer that has the key, because no record is readable without it.
    ///
    /// - Parameters:
    ///   - known: a key that the previous process has passed on.
    ///   - waits: called if the key has to come from another server.
    /// - Returns: nil if the records are not encrypted.
    /// - Throws: if the directory cannot be used.
    public static func key(
        _ configuration: MeshConfiguration, known: UnlockedKey? = nil, logger: Logger,
        waits: @escaping @Sendable () -> Void
    ) async throws -> UnlockedKey? {
        try await key(
            configuration, known: known, logger: logger, waits: waits, whileLocked: { _ in })
    }

    /// Finds the key, and also accepts a one-time code.
    ///
    /// - Parameter whileLocked: lets an operator enter a code. It runs while this process has the
    ///   data directory to itself, and is cancelled and awaited once the search ends.
    package static func key(
        _ configuration: MeshConfiguration, known: UnlockedKey?, logger: Logger,
        waits: @escaping @Sendable () -> Void,
        whileLocked: @escaping @Sendable (ServerLock) async -> Void
    ) async throws -> UnlockedKey? {
        try Sodium.start()
        let directory = configuration.directory
        guard directory.isJoined else { return nil }
        let goal: KeySearch.Goal
        var keyID: Digest?
        switch try directory.encryption() {
        case .none: return nil
        case .enabled(let id):
            if let known, known.cipher.keyID == id {
                try ServerLock(directory, keyID: id, logger: logger).open(key: known.cipher.key)
                return known
            }
            keyID = id
            goal = .key(id)
        case .pending:
            guard !FileManager.default.fileExists(atPath: directory.database) else {
                throw StoreError.unusable(
                    "\(directory.path)/sealed records no encryption key, but the database \(directory.database) exists; restore that file from a backup, or replace this server"
                )
            }
            guard let key = Bytes32(Sodium.random(32)) else {
                throw StoreError.unusable("the random number generator failed")
            }
            goal = .escrow(of: key)
        }
        try configuration.checkDirectory()
        let directoryLock = try directory.lock()
        defer { withExtendedLifetime(directoryLock) {} }
        let lock = try ServerLock(directory, keyID: keyID, logger: logger)
        waits()
        let codeEntry = Task { await whileLocked(lock) }
        let unlocking = Unlocking(configuration, lock: lock, logger: logger)
        let result: Result<Bytes32, any Error>
        do { result = .success(try await unlocking.run(goal)) } catch { result = .failure(error) }
        codeEntry.cancel()
        await codeEntry.value
        try? await unlocking.group.shutdownGracefully()
        let key = try result.get()
        // A new key is adopted only once a peer escrows it, or it would be lost with the process.
        if case .escrow = goal {
            try directory.write(encryption: .enabled(StorageCipher.keyID(of: key)))
        }
        lock.open(key: key)
        return UnlockedKey(key)
    }

    private func run(_ goal: KeySearch.Goal) async throws -> Bytes32 {
        while true {
            if let key = try await search(goal) { return key }
            try Task.checkCancellation()
        }
    }

    /// Returns nil after a new root document or certificate, as all links must be verified again.
    private func search(_ goal: KeySearch.Goal) async throws -> Bytes32? {
        let identity = try configuration.directory.identity()
        let (inbox, events) = AsyncStream.makeStream(of: Item.self)
        let connections = LinkTable()
        let port = linkPort(identity, connections, events: events)
        defer { port.stopDialling() }
        let beacons = beaconPort(identity, events)
        let addresses =
            configuration.directory.escrowAddresses()
            + SeedFiles(configuration.directory).candidates
            + (configuration.seeds + identity.seeds).compactMap { Address($0) }
        var machine = KeySearch(
            goal, own: identity.certificate, root: identity.root, addresses: addresses,
            now: clock.now)
        let ticking = Task { [configuration] in
            var count = 0
            while !Task.isCancelled {
                if configuration.discovery, count % 60 == 0 { await beacons.refresh() }
                count += 1
                events.yield(.tick)
                try? await Task.sleep(for: .seconds(1))
            }
            events.finish()
        }
        var found: Bytes32?
        for await item in inbox {
            for effect in step(&machine, item) {
                switch effect {
                case .found(let key): found = key
                case .enrol(let certificate): try adopt(certificate, identity, events: events)
                default: perform(effect, port, connections: connections, own: identity.certificate)
                }
            }
            if let key = lock.key { found = key }
            if case .restart = item { break }
            if found != nil { break }
        }
        ticking.cancel()
        await ticking.value
        for connection in connections.all { connection.close() }
        await beacons.close()
        return found
    }

    private func adopt(
        _ certificate: Certificate, _ identity: DataDirectory.Identity,
        events: AsyncStream<Item>.Continuation
    ) throws {
        guard try configuration.directory.adopt(certificate, replacing: identity.certificate) else {
            return
        }
        logger.log(.approved, "An operator approved this server")
        events.yield(.restart)
    }

    private func step(_ machine: inout KeySearch, _ item: Item) -> [KeySearch.Effect] {
        switch item {
        case .up(let id, let peer): return machine.linkUp(id, peer, now: clock.now)
        case .message(let id, let bytes): return machine.receive(id, bytes)
        case .down(let id): machine.linkDown(id)
        case .discovered(let address): machine.addCandidate(at: address, now: clock.now)
        case .tick: return machine.tick(clock.now)
        case .restart: break
        }
        return []
    }

    private func perform(
        _ effect: KeySearch.Effect, _ port: LinkPort, connections: LinkTable, own: Certificate
    ) {
        switch effect {
        case .dial(let address):
            let logger = logger
            Task {
                let resolved = HostPort.address(address.bareHost, port: Int(address.port))
                do { try await port.dial(address, known: resolved) } catch {
                    logger.log(
                        .dialFailed, "Cannot connect to a peer",
                        metadata: ["address": "\(address)", "reason": "\(error)"])
                }
            }
        case .send(let id, let message): connections[id]?.send([message.encoded])
        case .close(let id): connections[id]?.close()
        case .note(.refused(.needsApproval, let peer)):
            let name = own.ticket.fullName
            logger.log(
                .locked, "This server is locked until an operator releases its encryption key",
                metadata: ["keeper": "\(peer)", "run": "meshctl unlock \(name)"])
        case .note(.refused(.notInEscrow, let peer)):
            logger.log(
                .locked,
                "This server is locked, and a peer that it asked does not hold its encryption key",
                metadata: ["peer": "\(peer)"])
        case .note(.revoked(let reason)):
            lock.noteRevocation()
            logger.log(
                .revoked, "This server was revoked, so no peer will release its encryption key",
                metadata: ["reason": "\(reason)"])
        case .found, .enrol: break
        }
    }

    private func linkPort(
        _ identity: DataDirectory.Identity, _ connections: LinkTable,
        events: AsyncStream<Item>.Continuation
    ) -> LinkPort {
        let (directory, logger) = (configuration.directory, logger)
        let callbacks = LinkCallbacks(
            established: { connection, peer in
                connections.add(connection, as: LinkID(connection.number))
                events.yield(.up(LinkID(connection.number), peer.certificate))
            },
            message: { connection, bytes in
                events.yield(.message(LinkID(connection.number), bytes))
            },
            closed: { connection, _, _ in
                _ = connections.remove(LinkID(connection.number))
                events.yield(.down(LinkID(connection.number)))
            },
            newRoot: { root in
                do {
                    if try directory.adopt(root) { events.yield(.restart) }
                } catch {
                    logger.log(.rootNotKept, "Cannot save the root document: \(error)")
                }
            })
        return LinkPort(
            group: group, identity: identity.linkIdentity, callbacks: callbacks,
            proxy: configuration.proxy?.link,
            addresses: AddressStorage(initial: AddressFile(directory, logger: logger).load()))
    }

    /// Listens for the beacons of other servers, and sends none.
    private func beaconPort(
        _ identity: DataDirectory.Identity, _ events: AsyncStream<Item>.Continuation
    ) -> BeaconPort {
        let limiter = Mutex(DatagramLimiter(perSecond: 50))
        let (ttl, portMin) = (configuration.beaconTTL, EngineLimits().beaconPortMin)
        return BeaconPort(group: group, settings: configuration.beacons) { [clock] arrival in
            // A beacon from outside the local networks counts only if beacons may cross routers.
            let isInRange: Bool = arrival.interface != nil || ttl > 1
            guard limiter.withLock({ $0.take(at: clock.now) }),
                let beacon = try? Beacon(
                    decoding: arrival.bytes, mesh: identity.root.meshID,
                    key: { identity.secrets[$0]?.beaconKey }),
                beacon.node != identity.certificate.node, beacon.port >= portMin, isInRange,
                let address = HostPort.dialable(arrival.source, port: beacon.port)
            else { return }
            events.yield(.discovered(address))
        }
    }
}
