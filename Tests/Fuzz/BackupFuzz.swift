// SPDX-License-Identifier: Apache-2.0

import MeshBackup

/// The archive of a backup.
///
/// No input may trap, no accepted path may leave the directory, and every change is detected.
enum BackupFuzz {
    static func run(_ bytes: [UInt8]) {
        _ = entries(of: bytes, chunkSize: 7)

        // Random bytes rarely pass a header's checksum, so they also serve as names and content.
        let parts = bytes.split(separator: 10, maxSplits: 2, omittingEmptySubsequences: false)
        let name = "content/" + String(decoding: parts[0], as: UTF8.self)
        let target = String(decoding: parts[parts.count / 2], as: UTF8.self)
        let kinds: [ArchiveEntry.Kind] = [.directory, .symbolicLink(target), .hardLink(target)]
        let written = [
            ArchiveEntry(BackupManifest.path, .file(size: bytes.count)),
            ArchiveEntry("content", .directory), ArchiveEntry(name, kinds[bytes.count % 3]),
        ]
        var encoder = ArchiveEncoder(time: bytes.count)
        for entry in written {
            encoder.begin(entry)
            if entry == written[0] { encoder.append(bytes) }
        }
        encoder.finish()
        var archive = encoder.take()
        guard let read = entries(of: archive, chunkSize: 1 + bytes.count) else { return }
        precondition(bytes.contains(0) || read == written, "read as written")
        precondition(!read[2].path.split(separator: "/").contains(".."), "a path escapes")
        let offset = bytes.reduce(0) { ($0 * 31 + Int($1)) % archive.count }
        precondition(entries(of: Array(archive[..<offset]), chunkSize: 512) == nil, "truncated")
        archive[offset] ^= 1 << (bytes.count % 8)
        precondition(entries(of: archive, chunkSize: 512) == nil, "a change is not detected")
    }

    private static func entries(of bytes: [UInt8], chunkSize: Int) -> [ArchiveEntry]? {
        var (decoder, entries) = (ArchiveDecoder(), [ArchiveEntry]())
        do {
            for start in stride(from: 0, to: bytes.count, by: chunkSize) {
                let chunk = Array(bytes[start...].prefix(chunkSize))
                for case .entry(let entry) in try decoder.decode(chunk) { entries.append(entry) }
            }
            try decoder.finish()
        } catch { return nil }
        return entries
    }
}
