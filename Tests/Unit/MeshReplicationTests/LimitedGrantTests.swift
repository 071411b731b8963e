// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import Testing

@Suite struct `A grant for own records or with a cap on the time to live` {
    private func token(_ texts: String...) -> AppToken {
        AppToken(name: "door", hash: .zero, expires: 0, grants: texts.compactMap { AppGrant($0) })
    }

    @Test(arguments: ["holds:o", "holds:o+10m:fri/{name}:", "*:w+1d", "holds:a+90s:a+b"])
    func `survives its text and its encoding`(text: String) throws {
        let original: AppToken = token(text)
        #expect(original.grants.map(\.text) == [text])
        #expect(try AppToken(decoding: original.encoded) == original)
    }

    @Test(arguments: [
        "holds:r+10m", "holds:o+", "holds:o+0s", "holds:o+3651d", "holds:+1m", "_leases:o",
        "_delegate:w+1h", "_limited:w:holds:o:",
    ])
    func `is refused if it would mean nothing`(text: String) {
        #expect(AppGrant(text) == nil)
    }

    @Test func `is encoded as a grant that allows nothing at an older server`() {
        var expected = WireWriter()
        expected.short("_limited".utf8)
        expected.u8(3)
        expected.medium(Array("{name}holds:o+10m:fri/".utf8))
        let encoded: [UInt8] = token("holds:o+10m:fri/").encoded
        #expect(Array(encoded.suffix(expected.bytes.count)) == expected.bytes)
    }

    @Test(arguments: [
        ("holds:o+10m", true), ("holds:o+1m:fri/", true), ("holds:a+10m", true), ("holds:r", true),
        ("holds:o", false), ("holds:o+11m", false), ("holds:a", false), ("holds:w+1m", false),
    ])
    func `includes only grants that allow no more`(text: String, isIncluded: Bool) throws {
        let grant: AppGrant = try #require(AppGrant(text))
        #expect(token("holds:o+10m").mayPassOn(grant, to: "guest") == isIncluded)
    }

    @Test func `makes an invitation, which cannot use it itself`() {
        let invitation: AppToken = token("_delegate:w", "menu:r", "holds:o+10m")
        #expect(invitation.isInvitation)
        #expect(invitation.effectiveGrants.map(\.text) == ["menu:r"])
    }
}
