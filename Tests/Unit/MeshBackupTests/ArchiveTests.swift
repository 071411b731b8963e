// SPDX-License-Identifier: Apache-2.0

import MeshBackup
import Testing

/// A backup is a tar archive of a data directory. These tests cover the limits of the tar header,
/// and entries that would escape the directory on extraction. Every archive begins with `start`.
@Suite struct `A backup archive` {
    private static let start = [
        ArchiveEntry(BackupManifest.path, .file(size: 0)), ArchiveEntry("content", .directory),
        ArchiveEntry("content/web", .directory),
        ArchiveEntry("content/web/active", .symbolicLink("releases/1")),
    ]

    /// Encodes the header of one more entry, and returns the last event that decoding gives.
    private func roundTrip(_ entry: ArchiveEntry) throws -> ArchiveDecoder.Event? {
        var (encoder, decoder) = (ArchiveEncoder(time: 1), ArchiveDecoder())
        for entry in Self.start + [entry] { encoder.begin(entry) }
        return try encoder.take().flatMap { try decoder.decode([$0]) }.last
    }

    @Test(arguments: [(1 << 33) - 1, 1 << 33, Int.max])
    func `holds files larger than the size field of ustar`(size: Int) throws {
        let entry = ArchiveEntry("mesh.sqlite", .file(size: size))
        #expect(try roundTrip(entry) == .entry(entry))
    }

    /// Around the width of the name field, and where a pax record's length gains a digit.
    @Test(arguments: [91, 92, 93, 980, 981, 982, 983])
    func `holds long names`(length: Int) throws {
        let name = "content/" + String(repeating: "n", count: length)
        let entry = ArchiveEntry(name, .hardLink(name + "2"))
        #expect(try roundTrip(entry) == .entry(entry))
    }

    @Test(arguments: [
        ArchiveEntry("../outside", .file(size: 0)),
        ArchiveEntry("/outside", .file(size: 0)),
        ArchiveEntry("content/web/..", .directory),
        ArchiveEntry("content/web/active/through-a-link", .file(size: 0)),
        ArchiveEntry("lock", .symbolicLink("content")),
        ArchiveEntry("content/web/key", .symbolicLink("../../node.key")),
        ArchiveEntry("content/web/key", .symbolicLink("active/../../../node.key")),
        ArchiveEntry("content/web/key", .symbolicLink("/outside")),
        ArchiveEntry("content/web/key", .hardLink("node.key")),
        ArchiveEntry("content/" + String(repeating: "n", count: 1 << 16), .directory),
    ])
    func `refuses entries that do not belong in a data directory`(entry: ArchiveEntry) {
        #expect(throws: BackupError.self) { try roundTrip(entry) }
    }
}
