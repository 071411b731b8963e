// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshDiscovery

/// Gives a datagram to a responder with the longest names and the most addresses, as a one-shot
/// query and as a multicast one.
func fuzzDNS(_ bytes: [UInt8]) {
    let now = Instant(nanoseconds: 0)
    let name = String(repeating: "n", count: 63)
    let service = OfferedService(
        server: name, site: name, node: NodeID(Blake2b.hash([1]).bytes), port: 7373,
        addresses: (1...8).compactMap { IPAddress($0 < 5 ? "10.0.0.\($0)" : "fd00::\($0)") })
    var responder = ServiceResponder()
    _ = responder.offer(service, at: now)
    for port in [40_000, ServiceResponder.port] {
        for effect in responder.receive(bytes, from: port, at: now) {
            switch effect {
            case .reply(let reply):
                precondition(reply.count <= 512, "a unicast reply fits a plain DNS datagram")
                precondition(reply.prefix(2) == bytes.prefix(2), "a reply has its query's ID")
            case .multicast(let response, _):
                precondition(DNSQuery(decoding: response) == nil, "a response is never answered")
            }
        }
    }
}
