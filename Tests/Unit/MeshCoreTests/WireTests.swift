// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@Suite struct `A wire reader` {
    @Test func `refuses a count above the limit before allocating`() {
        var reader = WireReader([0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2, 3])
        #expect(throws: WireError.tooLong("things", 4_294_967_295, limit: 10)) {
            try reader.count("things", limit: 10)
        }
    }

    @Test func `refuses padded and overflowing varints`() {
        var padded = WireReader([0x80, 0x00])
        #expect(throws: WireError.invalid("varint")) { try padded.varint() }
        var tooLarge = WireReader([UInt8](repeating: 0xff, count: 10))
        #expect(throws: WireError.invalid("varint")) { try tooLarge.varint() }
    }

    @Test(arguments: [0, 1, 127, 128, 300, UInt64.max])
    func `decodes the integers that a writer encoded`(number: UInt64) throws {
        var writer = WireWriter()
        writer.varint(number)
        writer.u64(number)
        var reader = WireReader(writer.bytes)
        #expect(try reader.varint() == number)
        #expect(try reader.u64() == number)
        try reader.finish()
    }

    @Test func `refuses a sequence number above the maximum`() {
        var reader = WireReader([UInt8](repeating: 0xff, count: 8))
        #expect(throws: WireError.invalid("sequence")) { try reader.sequence() }
    }

    @Test func `round-trips Base32 and refuses invalid text`() {
        for count in 0..<40 {
            let bytes = (0..<count).map { UInt8($0 * 7 & 255) }
            #expect(Base32.decode(Base32.encode(bytes)) == bytes)
        }
        #expect(Base32.decode("a1") == nil)
        #expect(Base32.decode("b") == nil)
    }
}
