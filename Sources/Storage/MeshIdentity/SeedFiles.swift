// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshCore

/// The seed addresses in a data directory. They are plain files, because an encrypted server needs
/// them to fetch its key before it can read its records.
package struct SeedFiles {
    private let provenPath: String
    private let candidatesPath: String

    package init(_ directory: DataDirectory) {
        provenPath = directory.path + "/seeds"
        candidatesPath = directory.path + "/seeds.next"
    }

    /// Newly announced seeds. They replace the proven (current) seeds once this server has reached
    /// the centre at one of the new addresses.
    package var candidates: [Address] { read(candidatesPath) }

    /// Replaces the files that differ. A crash between the two loses no address.
    package func save(proven: Set<Address>, candidates: Set<Address>) throws {
        try write(proven, to: provenPath)
        try write(candidates, to: candidatesPath)
    }

    private func read(_ path: String) -> [Address] {
        let text = String(
            decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self)
        return text.split(separator: "\n").compactMap { Address(String($0)) }
    }

    private func write(_ seeds: Set<Address>, to path: String) throws {
        guard Set(read(path)) != seeds else { return }
        let text = seeds.sorted().map { "\($0)\n" }.joined()
        try DataDirectory.write(Array(text.utf8), to: path, mode: 0o600)
    }
}
