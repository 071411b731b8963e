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
    private static let silenceMax: Duration = .seconds(20)

    private struct HiddenPartitions: Error, CustomStringConvertible { let description: String }

    private struct Session {
        let connection: ReplicationConnection
        let publicationCount: Int
        let slotStart: LSN
        let opened: ContinuousClock.Instant = .now
        var progress: StreamProgress
        /// Since when the stream has waited for the server, which should answer every heartbeat.
        var waitingSince: ContinuousClock.Instant?
        var lastConfirmation: (position: LSN, time: ContinuousClock.Instant) = (0, .now)

        mutating func reach(_ end: LSN) { progress.reach(end, age: .now - opened) }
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

    var isSilent: Bool { session?.waitingSince.map { .now - $0 > Self.silenceMax } ?? false }

    func serves(_ source: String) -> Bool { served.contains { $0.source == source } }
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
            let isDue: Bool = session.map { $0.progress.mayRestart(age: .now - $0.opened) } ?? false
            if served.isEmpty || plan.endsTurn(of: served.map(\.reader)) || (needsRestart && isDue)
            {
                try restart()
            }
            guard let connection = session?.connection else { return .init(milliseconds: 100) }
            do { return try read(from: connection) } catch let error as PQError
                where StreamPlan.isPermanent(sqlState: error.sqlState)
            {
                try recover(from: error, isDamage: StreamPlan.isDamage(sqlState: error.sqlState))
            } catch let error as HiddenPartitions { try recover(from: error, isDamage: false) }
        } catch { failAll(error) }
        return .init(milliseconds: 200)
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
        guard let start = readers.first?.position, let newest = readers.last?.position else {
            return
        }
        try slot.awaitRelease()
        guard let status = try slot.status(), let slotStart = status.confirmed else {
            throw SnapshotNeeded.slotLost
        }
        guard slotStart <= start else { throw BridgeError("another client has advanced the slot") }
        let connection = try ReplicationConnection(settings)
        guard try connection.identifyServer() == server else { throw BridgeError.otherServer }
        let publications: Set<String> = Set(readers.map(\.publication))
        try connection.startReplication(slot: slot.name, at: start, publications: publications)
        session = Session(
            connection: connection, publicationCount: publications.count, slotStart: slotStart,
            progress: StreamProgress(start: start, newest: newest, walEnd: status.end))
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
            case .timeout:
                if session?.waitingSince == nil { session?.waitingSince = .now }
                pause = .init(socket: connection.socket, milliseconds: 100)
            case .data(let bytes):
                session?.waitingSince = nil
                try dispatch(ReplicationMessage(bytes), byteCount: bytes.count)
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
        if case .keepalive(_, wantsReply: true) = message {
            // A server that shuts down waits until all WAL is confirmed, which a source may not
            // allow. It has closed the SQL connection by then, so this query ends the stream.
            _ = try slot.recentStatus()
            session?.lastConfirmation.position = 0
        }
        switch message {
        case .keepalive(let end, _), .commit(let end): session?.reach(end)
        case .relation(let relation): try requireNoHiddenPartitions(under: relation.id)
        default: break
        }
    }

    /// With `publish_via_partition_root`, one source's publication can send the changes of another
    /// source under their parent's name. The plan separates the two, as after a decoding error.
    private func requireNoHiddenPartitions(under relation: UInt32) throws {
        if served.contains(where: { $0.table.contains(relation: relation) }) { return }
        let partitions: [UInt32] = try slot.connection.decode(
            """
            WITH RECURSIVE tree AS (
              SELECT oid FROM pg_class WHERE oid = $1::text::oid AND relkind = 'p'
              UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = oid)
            SELECT to_json(ARRAY(SELECT oid::bigint FROM tree))
            """, text: "\(relation)")
        for follower in served where partitions.contains(where: follower.table.contains) {
            throw HiddenPartitions(
                description: "publish_via_partition_root hides the changes of \(follower.source)")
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

    private func recover(from error: any Error, isDamage: Bool) throws {
        guard let position = session?.progress.position, let count = session?.publicationCount,
            let walEnd = try slot.status()?.end
        else { throw error }
        // A source that is ahead of the stream may not need the WAL that failed.
        let stuck: [StreamPlan.Reader] = served.map(\.reader).filter { $0.position <= position }
        close()
        if !plan.isSearching {
            Log.warning(slot.name, "cannot decode all tables together: \(describe(error))")
        }
        for source in plan.fail(stuck, publicationCount: count, walEnd: walEnd) {
            let follower: TableFollower = try follower(source)
            follower.failure = SnapshotNeeded.undecodable
            if isDamage, follower.cursor.isAtSnapshot {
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
