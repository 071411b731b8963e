// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
package import MeshEngine
package import MeshMembership

/// What the local server knows about one server of the mesh, which may be itself.
package struct ServerFacts: Sendable {
    /// How the local server reaches the described server.
    package enum Path: Hashable, Sendable {
        /// There is no path, or the described server is the local one.
        case absent
        case link(address: String, isLocal: Bool)
        /// Through the named server, or through neighbours if there is no name.
        case relay(String?)
    }

    package let id: NodeID
    package var status: ObservedServer
    package var isCentral = false
    /// Whether it belongs to a shard of the centre that does not serve the local site.
    package var isOfOtherShard = false
    package var path = Path.absent
    /// The server of another site through which the link with it runs, as `SITE/NAME`.
    package var carrier: String?
    /// Time since an anti-entropy round last found it in sync with the local server.
    package var syncAge: Duration?
    /// Time since records for it ended an idle period of its link, during which rounds are rare.
    package var resumedFor: Duration?
    /// How far its clock is ahead of this host's.
    package var clockOffset: Duration?
    /// Whether it was heard recently although another server has taken its place.
    package var runsAfterReplacement = false
    /// The release or the root document that recently prevented a link.
    package var incompatibility: HealthIssue?
    package var revocationReason: String?
    /// Whether it was revoked in the last weeks, other than by closing its site.
    package var wasRevokedRecently = false
    /// The requests for its storage key that await an operator, one for each address.
    package var keyRequests: [(address: String, age: Duration)] = []
    package var linkPort: UInt16?

    package init(id: NodeID, status: ObservedServer) { (self.id, self.status) = (id, status) }

    /// `SITE/NAME`.
    package var name: String { status.fullName }

    package var isLinked: Bool { if case .link = path { true } else { false } }

    package var isMember: Bool { status.state != .left && status.state != .revoked }
}

extension ObservedServer {
    /// `SITE/NAME`.
    package var fullName: String { "\(site)/\(name)" }
}

/// An address that this server dials.
package struct AddressFacts: Sendable {
    /// `host:port`.
    package let address: String
    package let source: DialPlan.Source
    /// The server that was last met there.
    package var node: NodeID?
    package var nodeName: String?
    package var dials = 0
    package var failuresInARow = 0
    package var lastFailure: DialFailure?

    package init(_ address: String, source: DialPlan.Source) {
        (self.address, self.source) = (address, source)
    }
}

/// The input of the health rules: one server's view of itself and of the mesh at one moment.
package struct HealthFacts: Sendable {
    package var thisServer: ServerFacts
    /// The time of the snapshot, on this host's monotonic clock.
    package var now = Instant(nanoseconds: 0)
    /// The same in seconds since 1970.
    package var wallSeconds: UInt64 = 0
    package var content = ContentFacts()
    /// The connectors, by the site whose health they belong to.
    package var connectors: [String: [ConnectorFacts]] = [:]
    package var services: [ServiceFacts] = []
    package var clients: ClientFacts = ClientFacts()
    package var rejections: RejectionTable = RejectionTable()
    package var openIncidentsBySite: [String: [HealthIssue]] = [:]
    package var peers: [ServerFacts] = []
    package var centre = CentreReach.unknown
    package var addresses: [AddressFacts] = []
    /// This site's records that the centre has not confirmed; nil if they cannot be known.
    package var unsent: [Scope: PendingRecords]?
    /// Records that other servers report and this one lacks.
    package var missingRecords: [Scope: PendingRecords] = [:]
    /// Whether some of this site's rights to decrement bounded counters cannot be used.
    package var hasUnusableCounterRights: Bool = false
    /// Why `/readyz` fails, and since when it has.
    package var notReady: (reason: String, since: Instant)?
    /// What a new server still waits for; nil once its first fill is over.
    package var firstFillReason: String?

    package var dataDirectory = ""
    package var isDiskFull = false
    package var diskForecast: DiskForecast?
    /// Corrupt records that a peer may still supply.
    package var corruptRecords = 0
    /// A warning for each rebuild of a corrupt database that is unfinished or has lost writes.
    package var rebuildWarnings: [String] = []
    /// Why the corrupt file of local, unreplicated state could not be replaced.
    package var localStateFailure: String?
    /// The standby processes of this server, which share its PostgreSQL store.
    package var standbys: (running: Int, expected: Int)?
    package var backup: BackupStatus?
    /// How far this host's clock is ahead of its peers', if beyond the tolerance.
    package var clockError: Duration?

    /// This server's fingerprint, while it awaits approval.
    package var unapprovedFingerprint: String?
    package var unapprovedServers: [(name: String, address: String)] = []
    /// How many neighbours hold this server's storage key, while no central server does.
    package var siteOnlyKeyHolderCount: Int?
    package var reusedTickets: [(name: String, first: NodeID, second: NodeID)] = []
    /// Whether a server with a newer ticket has taken this one's place.
    package var isReplaced = false
    package var hasRunningClone = false
    /// Servers that signed two different commits for one position.
    package var forkedServers: [String] = []
    /// The policies and fleet settings that have conflicting changes.
    package var contestedSubjects: [String] = []
    /// How long ago each server that has never joined was declared, by `SITE/NAME`.
    package var absentServers: [String: Duration] = [:]

    package init(thisServer: ServerFacts) { self.thisServer = thisServer }

    func peer(_ id: NodeID) -> ServerFacts? { peers.first { $0.id == id } }

    var hasLinks: Bool { peers.contains(where: \.isLinked) }

    var hasMembers: Bool { peers.contains(where: \.isMember) }

    func isNeighbour(_ peer: ServerFacts) -> Bool { peer.status.site == thisServer.status.site }

    /// The members of this site that this server does not reach, each with its last failed dial.
    package var unreachableNeighbours: [HealthIssue] {
        peers.filter { isNeighbour($0) && $0.status.state == .away }.map { peer in
            let failedAddress: AddressFacts? = addresses.first {
                $0.node == peer.id && $0.failuresInARow > 0
            }
            return HealthIssue(
                .neighbourUnreachable, peer.name,
                with: [
                    .servers: .text(thisServer.name),
                    .address: failedAddress.map { .text($0.address) },
                    .reason: failedAddress?.lastFailure.map { .text($0.reason) },
                ])
        }
    }

    /// Whether this server gets the health reports of `peer`. A site gets reports only from its own
    /// servers and from the shard of the centre that serves it.
    package func receivesReportsFrom(_ peer: ServerFacts) -> Bool {
        thisServer.isCentral || (peer.isCentral && !peer.isOfOtherShard) || isNeighbour(peer)
    }
}
