// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import Testing

@Suite struct `The name of an address` {
    @Test func `lies in the domain of its network`() {
        #expect(AddressName.all(of: "10.2.0.57") == ["9.3.0.0.2.0.a.0.ip4.internal"])
        #expect(AddressName.all(of: "10.2.0.0/16") == ["2.0.a.0.ip4.internal"])
    }

    @Test func `takes several domains for a prefix that ends within a digit`() {
        #expect(AddressName.all(of: "fc00::/7") == ["c.f.ip6.internal", "d.f.ip6.internal"])
        #expect(
            AddressName.all(of: "100.64.0.0/10") == (4...7).map { "\($0).4.6.ip4.internal" })
    }

    @Test(arguments: [
        ("::1", "0:0:0:0:0:0:0:1"), ("fd00::", "fd00:0:0:0:0:0:0:0"),
        ("FD00:1::2:3", "fd00:1:0:0:0:0:2:3"),
    ])
    func `does not depend on the spelling`(short: String, long: String) {
        #expect(AddressName.all(of: short).count == 1)
        #expect(AddressName.all(of: short) == AddressName.all(of: long))
    }

    @Test(arguments: ["", "york.example", "a.b.c.d", "10.2.0.256", "10.0.0.0/33", "1:2", "::/0"])
    func `does not exist for other text`(text: String) {
        #expect(AddressName.all(of: text).isEmpty)
    }
}
