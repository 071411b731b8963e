// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import Testing

@Suite struct `A token's amendments` {
    private let token: AppToken = AppToken(
        name: "till", hash: .zero, expires: 10, grants: grants("menu:r"))

    private static func grants(_ texts: String...) -> [AppGrant] {
        texts.compactMap { AppGrant($0) }
    }

    @Test func `keep the latest expiry and the latest grants in any order`() {
        let all: [TokenAmendment] = [
            TokenAmendment(of: .zero, revision: 1, .expiry(99)),
            TokenAmendment(of: .zero, revision: 2, .grants(Self.grants("orders:a"))),
            TokenAmendment(of: .zero, revision: 3, .expiry(20)),
            TokenAmendment(of: .zero, revision: 3, .expiry(30)),
        ]
        let expected = AppToken(
            name: "till", hash: .zero, expires: 30, grants: Self.grants("orders:a"))
        for start in all.indices {
            #expect(token.amended(by: Array(all[start...] + all[..<start])) == expected)
        }
    }

    @Test(arguments: [("menu:w", true), ("*:r", true), ("menu:r:a/", false), ("orders:w", false)])
    func `withdraw a grant only if no new one includes it`(grant: String, isKept: Bool) {
        let change = TokenAmendment(of: .zero, revision: 1, .grants(Self.grants(grant)))
        #expect(token.amended(by: [change]).keepsGrants(of: token) == isKept)
    }
}
