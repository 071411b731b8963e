// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
@testable import MeshLink
import MeshTesting
import Testing

/// Links between sites compress messages with zstd, using a 32 KiB window of earlier messages as a
/// dictionary. A message's first byte is its type: 1 is a ping, 15 commits, 38 content and 57 a
/// compressed message. After 57 comes the mode: 0 ignores the window, and 2 continues it.
@Suite struct `Compressed messages` {
    private func commits(
        _ namespace: String, at site: String? = nil, _ body: some Sequence<UInt8>
    ) -> [UInt8] {
        let audience = site.map { [1, UInt8($0.utf8.count)] + $0.utf8 } ?? [0]
        return [15, UInt8(namespace.utf8.count)] + namespace.utf8 + audience + body
    }

    /// Incompressible bytes that depend only on the seed.
    private func randomBytes(_ count: Int, _ seed: UInt64) -> [UInt8] {
        var generator = SeededGenerator(seed: seed)
        return (0..<count).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
    }

    private func compressor() throws -> MessageCompressor {
        MessageCompressor(try #require(Zstd()))
    }

    @Test func `are decoded or refused as the independent test vectors specify`() throws {
        let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("Vectors/packed.txt")
        var (compressor, name, message, cases) = (try compressor(), "", [UInt8](), 0)
        for line in try String(contentsOf: path, encoding: .utf8).split(separator: "\n")
        where !line.hasPrefix("#") {
            let parts = line.split(separator: ":", maxSplits: 1).map(String.init)
            let value = parts[1].trimmingCharacters(in: .whitespaces)
            switch parts[0] {
            case "case":
                (compressor, name, cases) = (try self.compressor(), value, cases + 1)
            case "message": message = try #require(Hex.decode(value))
            default:
                let plain = try? compressor.decompress(message)
                let isExpected = plain == (value == "refused" ? nil : Hex.decode(value))
                #expect(isExpected, "\(name)")
            }
        }
        #expect(cases == 19)
    }

    @Test(.enabled(if: runsSlowTests))
    func `round-trip for random sequences of types and sizes`() throws {
        var (sender, receiver) = (try compressor(), try compressor())
        var generator = SeededGenerator(seed: 7)
        var shorter = 0
        for number in 0..<600 {
            let size =
                [0, 1, 100, 300, 5000, 70_000, 200_000].randomElement(using: &generator) ?? 0
            let text = Hex.encode(
                randomBytes(size / 2, UInt64.random(in: 0..<40, using: &generator)))
            let message: [UInt8] =
                switch Int.random(in: 0..<6, using: &generator) {
                case 0: [38] + text.utf8
                case 1: [1] + text.utf8
                case 2: commits("b", text.utf8)
                case 3: commits("a", randomBytes(size, UInt64(number)))
                default: commits("a", text.utf8)
                }
            let compressed = sender.compress(message)
            #expect(compressed.count <= message.count)
            shorter += compressed.count < message.count ? 1 : 0
            #expect(try receiver.decompress(compressed) == message)
        }
        #expect(shorter > 200)
    }

    @Test func `use earlier messages of the same scope as a dictionary`() throws {
        var sender = try compressor()
        let text = randomBytes(2000, 1)
        #expect(sender.compress(commits("menu", text)).count > 2000)
        #expect(sender.compress(commits("menu", text + text)).count < 2200)
        #expect(sender.compress(commits("menu", text)).count < 100)
    }

    /// An attacker who can write one scope and observe lengths must learn nothing about another.
    @Test(arguments: [("notes", "s1"), ("prices", "s1"), ("notes", nil)])
    func `have a length independent of other scopes`(namespace: String, site: String?) throws {
        var lengths: Set<Int> = []
        for secret: UInt64 in 1...2 {
            var sender = try compressor()
            _ = sender.compress(
                commits("prices", at: "s2", randomBytes(500, secret) + randomBytes(500, secret)))
            let guess = randomBytes(500, 1) + [UInt8](repeating: 0, count: 500)
            lengths.insert(sender.compress(commits(namespace, at: site, guess)).count)
        }
        #expect(lengths.count == 1)
    }

    @Test func `are refused if they refer to bytes beyond the window`() throws {
        let codec = try #require(Zstd())
        for (between, isInWindow) in [(20_000, true), (31_500, false), (40_000, false)] {
            var (sender, receiver) = (try compressor(), try compressor())
            // The third message repeats the first. The filler between them decides whether the
            // first is still in the receiver's window.
            let oldest = commits("menu", randomBytes(200, 1) + randomBytes(200, 1))
            let next = commits("menu", randomBytes(between, 2))
            let again = commits("menu", randomBytes(200, 1))
            _ = try receiver.decompress(sender.compress(oldest))
            let frame = try #require(
                codec.compress(next + [UInt8](repeating: 0, count: 2000), after: oldest[...]))
            let padded = next + [UInt8](repeating: 0, count: 2000)
            #expect(try receiver.decompress([57, 2] + frame) == padded)
            let last = try #require(codec.compress(again, after: (oldest + padded)[...]))
            #expect(last.count < 100, "the frame refers to the first message")
            #expect((try? receiver.decompress([57, 2] + last)) == (isInWindow ? again : nil))
        }
    }

    @Test func `are not used if the ratio would exceed the receiver's limit`() throws {
        var (sender, receiver) = (try compressor(), try compressor())
        let zeros = commits("menu", [UInt8](repeating: 0, count: 500_000))
        #expect(sender.compress(zeros) == zeros)
        let text = commits("menu", [UInt8](repeating: 0, count: 200) + randomBytes(10, 1))
        let compressed = sender.compress(text)
        #expect(compressed.count < text.count)
        #expect(try receiver.decompress(compressed) == text)
    }

    @Test func `are used only between two sites, and only if both ends offer compression`() throws {
        let message = commits("menu", [UInt8](repeating: 65, count: 5000))
        for (site, offers, isShorter) in [
            ("s2", (true, true), true), ("s1", (true, true), false), ("s2", (true, false), false),
            ("s2", (false, true), false),
        ] {
            var pair = LinkPair(
                try TestMesh(), site: site,
                codecs: (offers.0 ? Zstd() : nil, offers.1 ? Zstd() : nil))
            try pair.run()
            for isForward in [true, false] {
                let encrypted =
                    isForward
                    ? try pair.dialler.encrypt(message) : try pair.listener.encrypt(message)
                #expect((encrypted.count < 500) == isShorter, "\(site) \(offers)")
                let events =
                    isForward
                    ? try pair.listener.receive(encrypted) : try pair.dialler.receive(encrypted)
                guard case .message(let received)? = events.first else {
                    Issue.record("no message was delivered")
                    continue
                }
                #expect(received == message)
            }
        }
    }

    @Test func `close the link if they are corrupt`() throws {
        var pair = LinkPair(try TestMesh(), site: "s2", codecs: (Zstd(), Zstd()))
        try pair.run()
        let encrypted = try pair.dialler.encrypt([57, 0, 1, 2, 3])
        #expect(throws: LinkError.badPacking) { try pair.listener.receive(encrypted) }
    }
}
