// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshTransport

/// Statistics on multicast beacons and rejected hosts, which show an operator why no peer is found.
package struct DiscoveryLog: Sendable {
    package struct Interface: Sendable {
        package let name: String
        /// The source address of this node's beacons.
        package var address = ""
        package var sent: UInt64 = 0
        /// Beacons that could not be sent.
        package var lost: UInt64 = 0
        /// The last error in sending; nil after a success.
        package var error: String?
        /// This node's own beacons that looped back, which shows that multicast works on this host.
        package var own: UInt64 = 0
        /// Beacons from other nodes of the mesh.
        package var heard: UInt64 = 0
        package var last: Instant?
    }

    /// A host whose beacon or handshake was rejected.
    package struct Stranger: Sendable {
        package let host: String
        /// A stable, machine-readable form of `reason`.
        package var code: String
        package var reason: String
        package var count: UInt64 = 0
        package var last: Instant
    }

    /// The pseudo-interface for beacons that were routed from other networks.
    static let routed = "routed"
    /// At this limit, the host with the lowest count is evicted.
    static let strangersMax = 32
    /// A host is forgotten this long after its last rejection.
    static let strangerRest = Duration.seconds(600)

    private var heard: [String: Interface] = [:]
    package private(set) var strangers: [Stranger] = []
    /// The number of hosts that were evicted.
    package private(set) var overflow: UInt64 = 0
    /// Interfaces on which beacons are sent now.
    package var interfaces: [Interface] = []
    /// When discovery started.
    package var began: Instant?
    /// Configured interfaces that are not up on this host.
    package var missingInterfaces: [String] = []
    var outdated: OutdatedPeers = OutdatedPeers()

    mutating func hear(on interface: String, isOwn: Bool, at now: Instant) {
        var entry = heard[interface, default: Interface(name: interface)]
        if isOwn {
            entry.own += 1
        } else {
            entry.heard += 1
            entry.last = now
        }
        heard[interface] = entry
    }

    mutating func use(_ traffic: [BeaconPort.Traffic]) {
        interfaces = traffic.map { one in
            var interface = heard[one.name] ?? Interface(name: one.name)
            (interface.address, interface.sent) = (one.address, one.sent)
            (interface.lost, interface.error) = (one.lost, one.error)
            return interface
        }
        if let far = heard[Self.routed] { interfaces.append(far) }
    }

    mutating func refuse(_ host: String, _ code: String, reason: String, at now: Instant) {
        forget(at: now)
        var place = strangers.firstIndex { $0.host == host && $0.code == code }
        if place == nil, strangers.count >= Self.strangersMax {
            overflow += 1
            let rarest = strangers.indices.min { strangers[$0].count < strangers[$1].count }
            if let rarest { strangers.remove(at: rarest) }
        }
        if place == nil {
            place = strangers.count
            strangers.append(Stranger(host: host, code: code, reason: reason, last: now))
        }
        guard let place else { return }
        strangers[place].count += 1
        (strangers[place].reason, strangers[place].last) = (reason, now)
    }

    mutating func forget(at now: Instant) {
        strangers.removeAll { now.since($0.last) > Self.strangerRest }
    }
}

extension LinkError {
    /// How this error is reported for an outgoing connection.
    var cause: DialFailure.Cause {
        switch self {
        case .selfConnect: .ownAddress
        case .webServer: .webServer
        case .noCommonVersion, .rootTooLarge: .noCommonVersion
        case .certificate, .keyMismatch, .root: .certificateRefused
        case .notAPeer, .unknownEpoch, .handshake: .wrongMesh
        case .closedEarly, .turnedAway, .alreadyLinked, .rootIsOlder, .rootWasTaken: .unreachable
        case .badLength, .badFrame, .badPacking, .badMessage, .unexpected: .unreachable
        }
    }
}
