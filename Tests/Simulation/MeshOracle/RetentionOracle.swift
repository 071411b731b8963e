// SPDX-License-Identifier: Apache-2.0

/// Checks retention, tombstone collection, erasure and dropped namespaces from the outside.
///
/// It knows what clients wrote, what they were shown, which servers were connected, and the true
/// date. It knows nothing of purge lists, sequence numbers or the servers' clocks.
public struct RetentionOracle: Sendable {
    /// A key of a scope.
    public typealias Cell = Oracle.Cell
    /// A write, numbered in the order of acknowledgement.
    public typealias WriteID = Int
    /// A server, from 0 to 63.
    public typealias ServerID = Int
    /// The values that a client is shown for each key.
    public typealias View = [Cell: [WriteID]]

    /// What a client writes.
    public enum Kind: Sendable {
        /// A log entry, which expires.
        case entry
        /// A register value, which stays until it is replaced.
        case value
        /// A deletion of the register values that the client saw.
        case deletion
    }

    /// A broken guarantee.
    public struct Violation: Error, CustomStringConvertible {
        /// What was shown or is missing, and why that is wrong.
        public let description: String
    }

    /// What a server was known to have when its disk was copied.
    public struct Image: Sendable {
        fileprivate let server: ServerID
        fileprivate let writes: [(isReceived: Bool, isPurged: Bool)]
    }

    private struct Servers {
        var bits: UInt64 = 0

        init(_ servers: [ServerID] = []) { for server in servers { self[server] = true } }

        subscript(server: ServerID) -> Bool {
            get { bits >> server & 1 == 1 }
            set { bits = newValue ? bits | 1 << server : bits & ~(1 << server) }
        }
    }

    private struct Write {
        let cell: Cell
        let kind: Kind
        let day: Int
        /// The servers that may hold its scope.
        let readers: Servers
        /// The servers that must have received it. Others may have.
        var received: Servers
        /// The servers that were seen without it after its deadline.
        var purged = Servers()
        /// The writes whose clients saw it, and the erasures of its key.
        var successors: [WriteID] = []
        var isErased = false
        var isDropped = false
        /// The first day on which a central server had it.
        var arrival: Int?
        /// The day from which no converged server may show it.
        var deadline: Int?
        var wasPostponed = false
    }

    /// How long a write that reaches a dropped namespace late may stay, in days.
    private static let lateWriteDays = 30

    /// The true date, in days.
    public var today = 0
    private let period: Int
    private let slack: Int
    private var writes: [Write] = []
    private var undelivered: [WriteID] = []

    /// - Parameters:
    ///   - period: The retention period in days.
    ///   - slack: How many days a removal may be late.
    public init(period: Int, slack: Int) { (self.period, self.slack) = (period, slack) }

    /// How many writes a fault has allowed to be removed later.
    public var postponedCount: Int { writes.count(where: \.wasPostponed) }

    // MARK: What clients and operators did

    /// Records a write that a server acknowledges, by a client that was shown `saw` there.
    public mutating func write(
        _ kind: Kind, to cell: Cell, saw: [WriteID], at server: ServerID, readers: [ServerID]
    ) -> WriteID {
        let id = writes.count
        writes.append(
            Write(
                cell: cell, kind: kind, day: today, readers: Servers(readers),
                received: Servers([server])))
        for old in saw { writes[old].successors.append(id) }
        if kind == .entry { undelivered.append(id) }
        return id
    }

    /// Records the erasure of everything that was written to a key so far.
    public mutating func erase(_ cell: Cell, at server: ServerID, readers: [ServerID]) {
        let erased = writes.indices.filter { writes[$0].cell == cell }
        for id in erased { writes[id].isErased = true }
        _ = write(.deletion, to: cell, saw: erased, at: server, readers: readers)
    }

    /// Records that a scope was dropped.
    public mutating func drop(_ scope: String) {
        for id in writes.indices where writes[id].cell.scope == scope {
            writes[id].isDropped = true
            if writes[id].arrival != nil { writes[id].deadline = today + slack }
        }
    }

    /// Postpones each removal that is not yet overdue until at least `days` from today.
    public mutating func postponeDeadlines(days: Int) {
        for id in writes.indices {
            guard let deadline = writes[id].deadline, deadline >= today else { continue }
            let wait = writes[id].isDropped ? max(days, Self.lateWriteDays) : days
            writes[id].deadline = max(deadline, today + wait + slack)
            if writes[id].deadline != deadline { writes[id].wasPostponed = true }
        }
    }

    /// Records that a server's disk was copied.
    public func image(of server: ServerID) -> Image {
        Image(server: server, writes: writes.map { ($0.received[server], $0.purged[server]) })
    }

    /// Records that a copy of a disk was restored. Other servers must hold all that it loses.
    public mutating func restore(_ image: Image) {
        for id in writes.indices {
            let old = id < image.writes.count ? image.writes[id] : (false, false)
            (writes[id].received[image.server], writes[id].purged[image.server]) = old
        }
    }

    /// Starts the period of the log entries that a central server shows for the first time.
    ///
    /// Call it every day.
    public mutating func noteArrivals(centreShows: (Cell) throws -> [WriteID]) rethrows {
        for id in undelivered where try centreShows(writes[id].cell).contains(id) {
            (writes[id].arrival, writes[id].deadline) = (today, today + period + slack)
        }
        undelivered = undelivered.filter { writes[$0].arrival == nil }
    }

    /// Records that these servers, the centre among them, have had time to exchange everything.
    public mutating func converge(_ servers: [ServerID]) {
        let group = Servers(servers).bits
        for id in writes.indices where writes[id].received.bits & group != 0 {
            writes[id].received.bits |= group & writes[id].readers.bits
            guard writes[id].kind != .entry, writes[id].arrival == nil else { continue }
            writes[id].arrival = today
            if writes[id].isDropped { writes[id].deadline = today + Self.lateWriteDays + slack }
        }
    }

    // MARK: What clients saw

    /// Checks the values that a server shows for one key.
    public func check(_ cell: Cell, shows ids: [WriteID], at server: ServerID) throws(Violation) {
        for id in ids {
            guard writes.indices.contains(id), writes[id].cell == cell else {
                throw Violation(description: "shows \(id) for \(cell.key), which nobody wrote")
            }
            if isReplaced(id, at: server) {
                throw violation(
                    "shows", id, which: "was \(writes[id].isErased ? "erased" : "replaced")")
            }
            if writes[id].purged[server] { throw violation("shows", id, which: "it had purged") }
        }
    }

    /// Checks everything that a server shows.
    ///
    /// - Parameter isConverged: Whether the server took part in `converge` just now.
    public mutating func check(_ view: View, at server: ServerID, isConverged: Bool)
        throws(Violation)
    {
        var isShown = [Bool](repeating: false, count: writes.count)
        for (cell, ids) in view {
            try check(cell, shows: ids, at: server)
            for id in ids {
                isShown[id] = true
                // While a server catches up, a replaced value may stay a sibling of its successor.
                let isSettled = isConverged || !ids.contains { precedes($0, id) }
                if isSettled { writes[id].received[server] = true }
            }
        }
        for id in writes.indices where writes[id].received[server] && !writes[id].purged[server] {
            if isConverged, let deadline = writes[id].deadline, today >= deadline {
                if isShown[id] {
                    throw violation("still shows", id, which: "was due on day \(deadline)")
                }
                writes[id].purged[server] = true
            }
            // Between convergences, a server may have received any successor.
            let mayBeReplaced =
                isConverged ? isReplaced(id, at: server) : !writes[id].successors.isEmpty
            if !isShown[id], !mayBeReplaced, isRetained(writes[id]) {
                throw violation("has lost", id, which: "must be kept")
            }
        }
    }

    /// Checks a consumer that has read the whole feed of a converged central server.
    ///
    /// - Parameters:
    ///   - archive: The log entries that it keeps.
    ///   - mirror: Its copy of the registers.
    ///   - view: What the server shows.
    public func check(archive: View, mirror: View, against view: View) throws(Violation) {
        for (id, write) in writes.enumerated() where write.kind == .entry && write.arrival != nil {
            let isArchived = archive[write.cell]?.contains(id) == true
            if isArchived, write.isErased { throw violation("keeps", id, which: "was erased") }
            if !isArchived, !write.isErased {
                throw violation("lacks", id, which: "reached the centre")
            }
        }
        for cell in Set(mirror.keys).union(view.keys).sorted() {
            let (copy, shown) = (mirror[cell] ?? [], view[cell] ?? [])
            let isMirrored = { (id: WriteID) in writes[id].kind == .value && !writes[id].isDropped }
            if let id = Set(copy).symmetricDifference(shown).filter(isMirrored).min() {
                throw copy.contains(id)
                    ? violation("keeps", id, which: "the server does not show")
                    : violation("lacks", id, which: "the server shows")
            }
        }
    }

    private func isReplaced(_ id: WriteID, at server: ServerID) -> Bool {
        writes[id].successors.contains { writes[$0].received[server] || isReplaced($0, at: server) }
    }

    private func precedes(_ id: WriteID, _ other: WriteID) -> Bool {
        writes[id].successors.contains { $0 == other || ($0 < other && precedes($0, other)) }
    }

    private func isRetained(_ write: Write) -> Bool {
        switch write.kind {
        case .entry: write.arrival.map { today < $0 + period } ?? true
        case .value: !write.isDropped
        case .deletion: false
        }
    }

    private func violation(_ verb: String, _ id: WriteID, which reason: String) -> Violation {
        let write = writes[id]
        let arrival = write.arrival.map { "at the centre by day \($0)" } ?? "not seen at the centre"
        return Violation(
            description: "\(verb) write \(id) to \(write.cell.scope) \(write.cell.key) "
                + "(of day \(write.day), \(arrival)), which \(reason)")
    }
}
