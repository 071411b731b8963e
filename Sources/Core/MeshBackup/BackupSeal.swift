// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// The readable header of an encrypted backup: whose it is, and its key, sealed to public keys.
package struct BackupSeal: Sendable {
    package enum Role: UInt8, Sendable {
        /// The key that stays on the server's host.
        case host = 1
        case enrol, root
    }

    /// Any `threshold` of the `keys` open the backup.
    package struct Holders: Sendable {
        package let role: Role
        package let threshold: Int
        package let keys: [Bytes32]

        package init(_ role: Role, threshold: Int = 1, of keys: [Bytes32]) {
            precondition(threshold >= 1, "the root document has a valid threshold")
            (self.role, self.threshold, self.keys) = (role, threshold, keys)
        }
    }

    private static let boxByteCount: Int = 80

    package let meshID: MeshID
    /// The version of the root document that named the keys.
    package let rootVersion: UInt32
    /// Names the server, the mesh and the time. Nothing authenticates it.
    package let label: String
    package let holders: [Holders]
    /// For each of `holders`, a sealed share for each key.
    private let boxes: [[[UInt8]]]

    package init(
        key: [UInt8], meshID: MeshID, rootVersion: UInt32, label: String, holders: [Holders],
        random: (_ count: Int) -> [UInt8]
    ) throws(BackupError) {
        var boxes: [[[UInt8]]] = []
        for group in holders {
            let shares = SecretShares.split(
                key, into: group.keys.count, threshold: group.threshold, random: random)
            boxes.append(zip(group.keys, shares).compactMap { VerifyingKey($0).seal($1) })
            guard boxes.last?.count == group.keys.count else { throw .corrupt("a key is invalid") }
        }
        (self.meshID, self.rootVersion, self.label) = (meshID, rootVersion, label)
        (self.holders, self.boxes) = (holders, boxes)
    }

    package init(decoding bytes: [UInt8]) throws(BackupError) {
        var reader = WireReader(bytes)
        var (holders, boxes): ([Holders], [[[UInt8]]]) = ([], [])
        do throws(WireError) {
            meshID = try reader.bytes32()
            rootVersion = try reader.u32()
            label = String(decoding: try reader.medium("label", limit: 1024), as: UTF8.self)
            while reader.left > 0 {
                let (role, threshold) = (Role(rawValue: try reader.u8()), Int(try reader.u8()))
                var (keys, shares): ([Bytes32], [[UInt8]]) = ([], [])
                for _ in 0..<(try reader.u8()) {
                    keys.append(try reader.bytes32())
                    shares.append(try reader.take(Self.boxByteCount))
                }
                guard let role, threshold >= 1, threshold <= keys.count else {
                    throw .invalid("holders")
                }
                holders.append(Holders(role, threshold: threshold, of: keys))
                boxes.append(shares)
            }
        } catch { throw .corrupt("its header is malformed") }
        (self.holders, self.boxes) = (holders, boxes)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(meshID)
        writer.u32(rootVersion)
        writer.medium(Array(label.utf8))
        for (group, shares) in zip(holders, boxes) {
            writer.append([group.role.rawValue, UInt8(group.threshold), UInt8(group.keys.count)])
            for (key, share) in zip(group.keys, shares) { writer.append(key.array + share) }
        }
        return writer.bytes
    }

    /// Returns the backup's key, or nil unless `keys` has enough of some role.
    package func open(with keys: [SigningKey]) throws(BackupError) -> [UInt8]? {
        for (group, boxes) in zip(holders, boxes) {
            var shares: [Int: [UInt8]] = [:]
            for key in keys {
                guard let index = group.keys.firstIndex(of: key.publicKey.id) else { continue }
                guard let share = key.open(sealed: boxes[index]) else {
                    throw .corrupt("its sealed key fails authentication")
                }
                shares[index] = share
            }
            if shares.count >= group.threshold { return SecretShares.combine(shares) }
        }
        return nil
    }
}
