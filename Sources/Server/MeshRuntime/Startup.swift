// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshEngine
internal import MeshReplication
package import MeshStore
internal import MeshTrust

/// Why a node must not start.
package struct StartupError: Error, CustomStringConvertible {
    package let cause: StoreError

    package var description: String { "cannot load the revocations: \(cause)" }
}

/// Applies the root document (the mesh's signed list of trusted keys) to the store, and reads the
/// engine's first inputs.
///
/// A server that lacks its revocations would trust stolen keys, so a failure to load them is fatal.
/// Peers send everything else again, so those failures are reported, and the server starts.
struct Startup {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    func run() throws(StartupError) -> [Input] {
        // Load the records that must never be lost, before the root document can remove their logs.
        store.permanentRecords.loadCopiesAndSaved()
        var inputs: [Input] = []
        do {
            // The root document may have retired keys since the last start.
            try writer.revocations.applyRootDocument()
            inputs.append(.revoked(try store.allRevocations()))
        } catch { throw StartupError(cause: StoreError(error)) }
        store.attempt("republish revocations") { try writer.revocations.republishMissing() }
        if let nodes = store.attempt("load the known servers", { try KnownNode.all(in: store) }) {
            inputs.append(.knownNodes(nodes))
        }
        inputs.append(.fleetChanged(store.fleetConfig.state))
        if let logs = store.attempt("load the delivery to the centre", loadConfirmations) {
            inputs.append(.restoredConfirmations(logs))
        }
        if let cipher = store.cipher { inputs.append(.encrypted(under: cipher)) }
        if let authors = store.attempt(
            "load the losing commits of forks", store.logs.nodesWithLosingCommits)
        {
            inputs.append(.hasLosingCommits(of: authors))
        }
        return inputs + suspendRights()
    }

    /// A server's *rights* are the share of a bounded counter that it may spend. A neighbour (a
    /// server of the same site) may have taken them over while this server was down. The rights are
    /// therefore suspended, with `.starting(true)`, until a sync with the site ends or times out.
    private func suspendRights() -> [Input] {
        // Load which servers' rights an operator has reassigned, and which this one has taken over.
        store.attempt("read the releases of counter rights", store.rights.load)
        store.attempt("read the inherited counter rights", store.rights.loadFormerServers)
        let hasNeighbours: Bool? = store.attempt("load the neighbours") {
            try store.certificates.latest().contains {
                $0.ticket.site == store.site && $0.node != store.author.node
            }
        }
        let mayHaveNeighbours: Bool = hasNeighbours ?? true
        guard mayHaveNeighbours else { return [] }
        store.rights.apply(.starting(true))
        return [.rightsChanged(.starting(true))]
    }

    func siteLogs() throws -> [(log: LogName, frontier: UInt64)] {
        let siteNodes = Set(
            try store.certificates.latest().filter { $0.ticket.site == store.site }.map(\.node))
        return try store.logs.userLogs { siteNodes.contains($0) }
    }

    /// Returns this site's logs, each with the position that a central server has confirmed. Unsent
    /// records are counted from the logs themselves, so a crash cannot hide any.
    func loadConfirmations() throws -> [StoredDelivery] {
        let ticket: Ticket = store.identity.certificate.ticket
        guard !ticket.isCentral else { return [] }
        let confirmed: [LogName: UInt64] =
            store.attempt("load the centre's confirmations", store.deliveries.all) ?? [:]
        let now: UInt64 = store.nowMs
        let logs = try siteLogs()
        // A log is "spent" if the store no longer has it.
        store.attempt("delete the confirmations of spent logs") {
            try store.deliveries.remove(Set(confirmed.keys).subtracting(logs.map(\.log)))
        }
        return logs.map { log, frontier in
            let position: UInt64 = confirmed[log] ?? 0
            let age: Duration? = store.attempt("read the age of unsent records") {
                position < frontier ? try store.logs.age(of: log, after: position, at: now) : .zero
            }
            return StoredDelivery(log, confirmed: position, frontier: frontier, age: age ?? .zero)
        }
    }
}

extension KnownNode {
    /// Returns every server whose certificate is stored. If two used the same enrolment ticket, the
    /// one seen first is listed first, because the engine links only with that one.
    package static func all(in store: StoreReader) throws -> [KnownNode] {
        let addresses = store.attempt("load the peers' addresses", store.peers.addresses) ?? [:]
        let departures = store.attempt("load the peers' departures", store.peers.departures) ?? [:]
        let silences = store.attempt("load the silent peers", store.peers.silences) ?? [:]
        let reports = store.attempt("load the peers' reports", store.peers.reports) ?? [:]
        let firstUses =
            store.attempt("load the uses of tickets", store.peers.firstTicketUsers) ?? [:]
        func rank(_ certificate: Certificate) -> (Int, NodeID) {
            (firstUses[certificate.ticket.serial] == certificate.node ? 0 : 1, certificate.node)
        }
        let history = Dictionary(grouping: try store.certificates.all(), by: \.node)
        let latest: [Certificate] = try store.certificates.latest().sorted { rank($0) < rank($1) }
        // Older releases did not record the use of a ticket.
        store.attempt("record the use of a ticket") {
            for certificate in latest where firstUses[certificate.ticket.serial] == nil {
                try store.peers.recordTicketUse(certificate)
            }
        }
        return latest.map { certificate in
            let node: NodeID = certificate.node
            return KnownNode(
                certificate, address: addresses[node], departure: departures[node],
                silence: silences[node], report: reports[node],
                earlier: (history[node] ?? []).filter { $0 != certificate })
        }
    }
}
