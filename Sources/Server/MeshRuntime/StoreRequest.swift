// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshEngine
package import MeshReplication

package enum StoreRequest: Sendable {
    case compare(LinkID, SyncSession, SyncTurn?)
    case readStream(LinkID, StreamRequest)
    case saveCertificate(LinkID, [UInt8])
    case findCertificates(LinkID, NodeID)
    case verifyRevocation(LinkID, [UInt8])
    case saveAddress(NodeID, Address)
    case saveDeparture(NodeID, [UInt8]?)
    case setSuccession(RightsSuccession)
    case escrowKey(LinkID, NodeID, Bytes32)
    case findEscrowedKey(LinkID, NodeID, Digest)
    case findCommit(LinkID?, LogName, UInt64)
    case countHoldings
    case rewriteUnproven(exceptOf: Set<String>)
    case saveReports([(node: NodeID, report: [UInt8], age: Duration)], delivered: [LogName: UInt64])

    package init?(_ effect: Effect) {
        switch effect {
        case .compare(let id, let session, let turn): self = .compare(id, session, turn)
        case .read(let id, let request): self = .readStream(id, request)
        case .keep(let id, let bytes): self = .saveCertificate(id, bytes)
        case .show(let id, let node): self = .findCertificates(id, node)
        case .heed(let id, let bytes): self = .verifyRevocation(id, bytes)
        case .remember(let node, let address): self = .saveAddress(node, address)
        case .depart(let node, let words): self = .saveDeparture(node, words)
        case .succession(let succession): self = .setSuccession(succession)
        case .keepKey(let id, let node, let key): self = .escrowKey(id, node, key)
        case .findKey(let id, let node, let name): self = .findEscrowedKey(id, node, name)
        case .measure(let id, let log, let place): self = .findCommit(id, log, place)
        case .look: self = .countHoldings
        case .rewriteUnproven(let sites): self = .rewriteUnproven(exceptOf: sites)
        case .keepReports(let reports, let delivered):
            self = .saveReports(reports, delivered: delivered)
        default: return nil
        }
    }

    /// The link whose peer caused the request. Requests of one link are performed in order.
    package var link: LinkID? {
        switch self {
        case .compare(let link, _, _), .readStream(let link, _), .saveCertificate(let link, _),
            .findCertificates(let link, _), .verifyRevocation(let link, _),
            .escrowKey(let link, _, _), .findEscrowedKey(let link, _, _):
            link
        case .findCommit(let link, _, _): link
        case .saveAddress, .saveDeparture, .setSuccession, .countHoldings, .rewriteUnproven,
            .saveReports:
            nil
        }
    }

    /// Whether the engine repeats the request on a timer, so that dropping one loses nothing.
    package var isPeriodic: Bool {
        switch self {
        case .countHoldings, .rewriteUnproven, .saveReports: true
        default: false
        }
    }
}
