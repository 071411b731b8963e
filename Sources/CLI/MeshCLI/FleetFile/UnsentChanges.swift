// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshTrust

/// The fleet changes that were signed before the mesh had a centre.
///
/// Tickets carry them, so the centre must get the same documents; new ones would conflict. The file
/// exists from the first offline `fleet apply` until one reaches a centre.
struct UnsentChanges {
    /// Each line is one change in hexadecimal, oldest first.
    private static let file: String = "fleet-unsent"

    let folder: KeyDirectory

    var exists: Bool { folder.hasFile(Self.file) }

    /// Leaves out the changes of a key that has since been retired.
    func all() throws -> [FleetChange] {
        let root: RootDocument = try folder.root()
        return try folder.readOrEmpty(Self.file).split(separator: UInt8(ascii: "\n")).map { line in
            guard let bytes = Hex.decode(String(decoding: line, as: UTF8.self)),
                let change = try? FleetChange(decoding: bytes, root: root)
            else {
                throw Failure("\(folder.path)/\(Self.file) is corrupt; restore it from a backup")
            }
            return change
        }.filter { $0.isValid(under: root) }
    }

    func append(_ changes: [FleetChange]) throws {
        let lines: String = changes.map { Hex.encode($0.encoded) + "\n" }.joined()
        try folder.write(try folder.readOrEmpty(Self.file) + lines.utf8, Self.file)
    }

    func remove() throws {
        if exists { try FileManager.default.removeItem(atPath: "\(folder.path)/\(Self.file)") }
    }
}
