// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust
import Testing

/// Two servers share clients if a client may fail over from one to the other. Here the central site
/// "hq" was sharded into the partitions "p1" and "p2", and "backup" is a separate centre.
@Suite struct `Servers that share clients` {
    private func ticket(_ site: String, isCentral: Bool = true, splitFrom centre: String? = nil)
        -> Ticket
    {
        Ticket(
            key: .zero, serial: [UInt8](repeating: 0, count: 16), site: site, node: "a",
            isCentral: isCentral, groups: [], grants: [], needsApproval: false,
            shard: centre.map { ShardRole(centre: $0, addresses: []) })
    }

    @Test func `include the partitions of a centre, but no shop and no other centre`() {
        let partition: Ticket = ticket("p1", splitFrom: "hq")
        let cases: [(Ticket, Bool)] = [
            (ticket("p2", splitFrom: "hq"), true), (ticket("hq"), true), (ticket("backup"), false),
            (ticket("shop", isCentral: false), false), (ticket("hq", isCentral: false), false),
        ]
        for (other, expected) in cases {
            #expect(partition.sharesClients(with: other) == expected)
            #expect(other.sharesClients(with: partition) == expected)
        }
    }
}
