// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshPQ

/// Reads a database's slot through one WAL sender, and passes each message to the attached sources.
///
/// When a source attaches, the stream restarts at the oldest position, and the others skip what
/// they already have.
final class ChangeStream {
    /// The limit for the changes of all sources together that are not in the mesh yet.
    private static let bufferedBytesMax: Int = 6 << 20
    /// The sources that attach within this time share one restart.
    private static let restartInterval: Duration = .seconds(1)

    private struct Session {
        let connection: ReplicationConnection
        let publicationCount: Int
        let slotStart: LSN
        let opened: ContinuousClock.Instant = .now
        /// The server has sent all transactions from the stream's start up to here.
        var position: LSN
        var lastConfirmation: (position: LSN, time: ContinuousClock.Instant) = (0, .now)
    }

    let slot: SharedSlot
    var settings: PostgresSourceSettings
    /// Whether reading waits for a source to store its changes.
    private(set) var isBlocked: Bool = false
    private var server: String?
    private var followers: [String: TableFollower] = [:]
    /// The followers that the open session serves.
    private var served: [TableFollower] = []
    private var session: Session?
    private var plan: StreamPlan = StreamPlan()
    private var needsRestart: Bool = false

    init(_ slot: SharedSlot, settings: PostgresSourceSettings) {
        self.slot = slot
        self.settings = settings
    }

    /// Takes over the slots of 0.3.0, and returns the server's system identifier and timeline.
    func prepare() throws -> String {
        try slot.adoptOwnSlots(closeStream: close)
        let server: String = try server ?? ReplicationConnection(settings).identifyServer()
        self.server = server
        return server
    }

    func follower(_ source: String) throws -> TableFollower { try followers[source].requireOpen() }

    func attach(
        _ source: String, database: SourceDatabase, at position: ReplicationCheckpoint.Position?
    ) throws {
        let mapper: RowMapper = try database.prepare()
        let server: String = try prepare()
        var cursor = try ReplicationCursor(
            position, slot: slot.holds.view(of: slot.status(), for: source),
            slotName: slot.sharedName, server: server)
        if let view = position?.view { try database.requireHistory(of: view) }
        try cursor.adopt(mapper)
        slot.holds[source] = .from(cursor.readEnd)
        followers[source] = TableFollower(
            source, database: database, mapper: mapper, cursor: cursor)
        needsRestart = true
    }

    func detach(_ source: String) {
        followers[source] = nil
        served.removeAll { $0.source == source }
        if served.isEmpty { close() }
    }

    func holdAbsent(_ source: String, at position: ReplicationCheckpoint.Position?) throws {
        guard let server, slot.holds[source] == nil else { return }
        slot.holds[source] = SlotHolds.Hold(
            position, slot: try slot.status(), name: slot.sharedName, server: server)
    }

    func failAll(_ error: any Error) {
        for follower in followers.values where follower.failure == nil { follower.failure = error }
        close()
    }

    /// Reads what has arrived, for a short time, and returns how long to wait for more.
    func read() -> SocketWatcher.Pause {
        do {
            let isDue: Bool = session.map { .now - $0.opened > Self.restartInterval } ?? true
            if served.isEmpty || plan.endsTurn(of: served.map(\.reader)) || (needsRestart && isDue)
            {
                try restart()
            }
            guard let connection = session?.connection else { return .init(milliseconds: 100) }
            do { return try read(from: connection) } catch let error as PQError
                where StreamPlan.isPermanent(sqlState: error.sqlState)
            {
                try recover(from: error)
            }
        } catch { failAll(error) }
        return .init(milliseconds: 0)
    }

    private func close() {
        session = nil
        served = []
        isBlocked = false
    }

    private func restart() throws {
        close()
        needsRestart = false
        let readers: [StreamPlan.Reader] = plan.select(
            from: followers.values.filter { $0.failure == nil }.map(\.reader))
        guard let start = readers.first?.position else { return }
        try slot.awaitRelease()
        guard let slotStart = try slot.status()?.confirmed else { throw SnapshotNeeded.slotLost }
        guard slotStart <= start else { throw BridgeError("another client has advanced the slot") }
        let connection = try ReplicationConnection(settings)
        guard try connection.identifyServer() == server else { throw BridgeError.otherServer }
        let publications: Set<String> = Set(readers.map(\.publication))
        try connection.startReplication(slot: slot.name, at: start, publications: publications)
        session = Session(
            connection: connection, publicationCount: publications.count, slotStart: slotStart,
            position: start)
        served = readers.compactMap { followers[$0.source] }
        for follower in served { follower.rewind() }
    }

    private func read(from connection: ReplicationConnection) throws -> SocketWatcher.Pause {
        let deadline: ContinuousClock.Instant = .now + .milliseconds(20)
        var pause = SocketWatcher.Pause(milliseconds: 0)
        while pause.milliseconds == 0, .now < deadline {
            isBlocked =
                served.contains(where: \.isFull)
                || served.reduce(0) { $0 + $1.bufferedBytes } > Self.bufferedBytesMax
            switch isBlocked ? nil : try connection.next(until: .now) {
            case nil: pause = .init(milliseconds: 10)
            case .timeout: pause = .init(socket: connection.socket, milliseconds: 100)
            case .data(let bytes): try dispatch(ReplicationMessage(bytes), byteCount: bytes.count)
            case .end: throw BridgeError("PostgreSQL ended the replication stream")
            }
        }
        try confirm()
        return pause
    }

    private func dispatch(_ message: ReplicationMessage, byteCount: Int) throws {
        for follower in served {
            do { try follower.handle(message, byteCount: byteCount) } catch {
                follower.failure = error
                served.removeAll { $0 === follower }
            }
        }
        if case .keepalive(_, wantsReply: true) = message { session?.lastConfirmation.position = 0 }
        switch message {
        case .keepalive(let end, _), .commit(let end):
            if let position = session?.position { session?.position = max(position, end) }
        default: break
        }
    }

    /// Advances the slot as far as the sources allow. This also serves as the heartbeat.
    private func confirm() throws {
        guard let session else { return }
        let age: Duration = .now - session.lastConfirmation.time
        guard age > .milliseconds(50) else { return }
        let position: LSN = slot.holds.advance(from: session.slotStart)
        guard position != session.lastConfirmation.position || age > .seconds(1) else { return }
        try session.connection.confirm(position)
        self.session?.lastConfirmation = (position, .now)
    }

    private func recover(from error: PQError) throws {
        guard let position = session?.position, let count = session?.publicationCount,
            let walEnd = try slot.status()?.end
        else { throw error }
        // A source that is ahead of the stream may not need the WAL that failed.
        let stuck: [StreamPlan.Reader] = served.map(\.reader).filter { $0.position <= position }
        close()
        for source in plan.fail(stuck, publicationCount: count, walEnd: walEnd) {
            Log.warning(source, describe(error))
            let follower: TableFollower = try follower(source)
            follower.failure = SnapshotNeeded.undecodable
            if StreamPlan.isDamage(sqlState: error.sqlState), follower.cursor.isAtSnapshot {
                // A snapshot has not helped, because the server reads all WAL from the slot on.
                try slot.drop()
                throw SnapshotNeeded.undecodable
            }
        }
    }
}

extension BridgeError {
    static let otherServer: BridgeError = BridgeError("the URL now leads to another server")
}
