// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Disk work that the engine asks of its host. Where a case's comment ends in a name, such as
/// `streamRead`, the host returns the result in the `Input` of that name.
package enum StoreRequest: Sendable {
    /// Answers an anti-entropy message, or starts a round if the message is nil: `syncComputed`.
    case computeSync(LinkID, SyncSession, SyncMessage?)
    /// Reads the next commits of a stream for a peer: `streamRead`.
    case readStream(LinkID, StreamRequest)
    /// Verifies a certificate before it saves it: `certificateVerified`.
    case saveCertificate(LinkID, [UInt8])
    /// Reads a node's certificates for a peer: `certificatesFound`.
    case findCertificates(LinkID, NodeID)
    /// Verifies a peer's revocation, and saves it if it is valid: `revocationVerified`.
    case verifyRevocation(LinkID, [UInt8])
    /// Saves a node's address, to be dialled after a restart.
    case saveAddress(NodeID, Address)
    /// Saves a node's signed announcement that it has left the mesh; nil if it is back.
    case saveDeparture(NodeID, [UInt8]?)
    /// Saves that a replaced node was silent when its replacement was revoked, with its last
    /// presence or no bytes; nil once it has been heard.
    case saveSilence(NodeID, [UInt8]?)
    /// Gives a server back its unspent allowance to decrement bounded counters. An operator had
    /// reassigned that allowance while the server was down.
    case restoreRights(NodeID)
    /// Saves a peer's storage key: `keyEscrowed`.
    case escrowKey(LinkID, NodeID, Bytes32)
    /// Reads a peer's storage key by its hash: `escrowedKeyFound`.
    case findEscrowedKey(LinkID, NodeID, Digest)
    /// Finds the complete commit at a sequence number: `commitFound`.
    case findCommit(LinkID, LogName, UInt64)
    /// Lists live records for a barrier of this server: `pageRead`.
    case readPage(BarrierID, PageRequest)
    /// Finds out whether this server covers the records of a peer's probe: `listingChecked`.
    case checkListing(LinkID, ScopeListing)
    /// Counts the records of each scope: `storeCounted`.
    case countRecords
    /// Lists the counter scopes of these sites and of those in the store: `counterScopesListed`.
    case listCounterScopes(UInt64, sites: Set<String>)
    /// Rewrites live records whose signatures are corrupt, if no linked server has an intact copy.
    /// It skips the given sites, where an unreachable server may have an intact or newer copy.
    case rewriteUnsigned(exceptOf: Set<String>)
    /// Saves the peers' latest reports, and how far the centre has confirmed each log.
    case saveReports([(node: NodeID, report: [UInt8], age: Duration)], delivered: [LogName: UInt64])

    /// The link whose peer caused the request. Requests of one link are performed in order.
    package var link: LinkID? {
        switch self {
        case .computeSync(let link, _, _), .readStream(let link, _), .saveCertificate(let link, _),
            .findCertificates(let link, _), .verifyRevocation(let link, _),
            .escrowKey(let link, _, _), .findEscrowedKey(let link, _, _),
            .findCommit(let link, _, _), .checkListing(let link, _):
            link
        case .saveAddress, .saveDeparture, .saveSilence, .restoreRights, .countRecords,
            .rewriteUnsigned, .saveReports, .readPage, .listCounterScopes:
            nil
        }
    }

    /// Whether the engine repeats the request on a timer, so that dropping one loses nothing.
    package var isPeriodic: Bool {
        switch self {
        case .countRecords, .rewriteUnsigned, .saveReports, .restoreRights, .listCounterScopes: true
        default: false
        }
    }
}
