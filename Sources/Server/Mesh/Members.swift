// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRuntime
internal import MeshStore
internal import MeshTransport
internal import MeshTrust
internal import NIOCore
internal import Synchronization

extension MeshNode {
    func membership(_ port: Int, seed: UInt64) -> Membership {
        let identity = store.identity
        return Membership(
            Membership.Identity(
                key: identity.nodeKey, mesh: identity.root.meshID,
                site: identity.certificate.ticket.site,
                isCentral: identity.certificate.ticket.isCentral),
            incarnation: store.incarnation, port: UInt16(clamping: port),
            priority: UInt8(clamping: configuration.gatewayPriority), seed: seed,
            now: now)
    }

    func received(datagram: [UInt8], from source: SocketAddress) {
        guard let host = HostPort.host(source) else { return count(.datagramBadSource) }
        guard datagramBudget.withLock({ $0.take(at: ContinuousClock.now) }) else {
            return count(.datagramOverBudget)
        }
        post(.datagram(datagram, from: host))
    }

    func send(_ datagram: [UInt8], to address: Address) {
        guard let address = HostPort.address(address.bareHost, port: Int(address.port)) else {
            return count(.datagramBadAddress)
        }
        datagramPort.withLock { $0 }?.send(datagram, to: address)
    }
}

extension MeshNode {
    /// Tells the engine what the last process left. It is read before the engine runs, and before
    /// any peer can link.
    func recall() {
        post(.mayDial(configuration.networks + BeaconPort.attachedNetworks()))
        post(.revoked((try? store.revocations.all()) ?? []))
        post(.known(KnownNode.all(in: store)))
        post(.fleet(store.fleet.state))
        post(.recalledDelivery((try? store.storedDelivery()) ?? []))
        if let seal = store.seal { post(.sealed(under: seal)) }
        post(.keepsLosers(of: (try? store.logs.nodesWithLosers()) ?? []))
    }
}
