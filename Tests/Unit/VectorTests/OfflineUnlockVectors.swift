// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshTrust
import Testing

/// An encrypted server that is offline displays a challenge, and someone types the matching code.
/// The code decrypts the key slot, a file with the storage key. The test vector holds a challenge,
/// its code and the key slot.
@Suite struct `The offline unlock` {
    private let node: NodeID
    private let key: Bytes32
    private let challenge: String
    private let code: String
    private let file: [UInt8]

    init() throws {
        try Sodium.start()
        node = try #require(NodeID([UInt8](0..<32)))
        key = try #require(Bytes32([UInt8](32..<64)))
        let url: URL = Vector.folder.appendingPathComponent("offline-unlock")
        let lines: [String] = try String(contentsOf: url, encoding: .utf8).components(
            separatedBy: "\n")
        (challenge, code) = (lines[1], lines[2])
        file = try #require(Hex.decode(lines[3]))
    }

    @Test func `matches the vector`() throws {
        let slot = try KeySlot(decoding: file, keyID: StorageCipher.keyID(of: key))
        #expect(slot.challenge.description == challenge)
        #expect(KeySlot(key: key, node: node, nonce: [1, 2, 3, 4]).challenge == slot.challenge)
        #expect(try UnlockChallenge(parsing: challenge).code(of: node, key: key).digits == code)
        #expect(try slot.open(with: UnlockCode(parsing: code)) == key)
    }

    @Test func `ties a code to one slot, server and key`() throws {
        let other = try #require(NodeID(key.array))
        let (code, challenge) = (
            try UnlockCode(parsing: code), try UnlockChallenge(parsing: challenge)
        )
        #expect(KeySlot(key: key, node: node, nonce: [1, 2, 3, 5]).open(with: code) == nil)
        #expect(KeySlot(key: key, node: other, nonce: [1, 2, 3, 4]).open(with: code) == nil)
        #expect(challenge.belongs(to: node, key: key))
        #expect(!challenge.belongs(to: other, key: key))
        #expect(!challenge.belongs(to: node, key: .zero))
    }

    @Test func `refuses a slot that is changed, truncated, extended or of another key`() {
        for index in file.indices {
            var changed: [UInt8] = file
            changed[index] ^= 1
            for bytes in [changed, Array(file.prefix(index)), file + [0]] {
                #expect(throws: WireError.self) {
                    try KeySlot(decoding: bytes, keyID: StorageCipher.keyID(of: key))
                }
            }
        }
        #expect(throws: WireError.self) { try KeySlot(decoding: file, keyID: .zero) }
    }

    @Test func `names the group of every wrong, missing, extra or exchanged digit`() {
        // Each group takes seven characters: six digits and a hyphen.
        let right: [Character] = Array(code)
        for index in right.indices where right[index] != "-" {
            let (before, after) = (String(right[..<index]), String(right[(index + 1)...]))
            var typos: [String] = (0...9).map { "\(before)\($0)\(after)" }
            typos += [before + after, "\(before)\(right[index])7\(after)"]
            for other in (index / 7 * 7)..<index {
                var exchanged: [Character] = right
                exchanged.swapAt(index, other)
                typos.append(String(exchanged))
            }
            let expected: DigitGroups.Typo = .groups([index / 7 + 1])
            for text in typos where text != code {
                #expect(throws: expected) { try UnlockCode(parsing: text) }
            }
        }
    }

    @Test func `reports swapped or oversized groups, wrong lengths and stray characters`() {
        var groups: [String] = code.components(separatedBy: "-")
        groups.swapAt(2, 5)
        let cases: [(String, DigitGroups.Typo)] = [
            (groups.joined(), .groups([3, 6])), (challenge, .length(18, expected: 48)),
            ("", .length(0, expected: 48)), (code + "x", .character("x")), ("½", .character("½")),
            // The group 999987 passes its checksum, but encodes a value that exceeds 16 bits.
            ("999987\(code.dropFirst(6))", .groups([1])),
        ]
        for (text, typo) in cases { #expect(throws: typo) { try UnlockCode(parsing: text) } }
    }

    @Test(arguments: [
        ["-", ""], ["-", " \r\n"], ["-", "–"], ["0", "o"], ["0", "O"], ["1", "l"], ["2", "２"],
        ["3", "٣"], ["4", "4 "],
    ])
    func `tolerates spacing and other ways to type a digit`(change: [String]) throws {
        let typed: String = code.replacingOccurrences(of: change[0], with: change[1])
        #expect(typed != code)
        #expect(try UnlockCode(parsing: typed).digits == code)
    }
}
