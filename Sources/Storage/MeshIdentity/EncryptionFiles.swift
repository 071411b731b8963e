// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
package import MeshCore

/// Whether a directory's records are encrypted at rest, and which servers hold the key in escrow.
extension DataDirectory {
    package enum Sealing: Hashable, Sendable {
        /// The records are not encrypted.
        case none
        /// Encryption was requested, but no key or records exist yet.
        case new
        /// The records are encrypted under the key with this ID.
        case under(Digest)
    }

    /// Beyond this many addresses of escrow servers, the oldest is dropped.
    package static let keepersMax = 16

    private var sealingFile: String { path + "/sealed" }
    private var keepersFile: String { path + "/keepers" }

    package func sealing() throws -> Sealing {
        guard let text = try text(of: sealingFile) else { return .none }
        if text == "new" { return .new }
        guard let name = Hex.decode(text).flatMap({ Digest($0) }) else {
            throw DirectoryError.unusable("\(sealingFile) is corrupt: it contains no key ID")
        }
        return .under(name)
    }

    package func write(sealing: Sealing) throws {
        let text: String
        switch sealing {
        case .none: preconditionFailure("encryption cannot be turned off")
        case .new: text = "new"
        case .under(let name): text = "\(name)"
        }
        try Self.write(Array((text + "\n").utf8), to: sealingFile, mode: 0o600)
    }

    /// The last known addresses of the servers that hold the key in escrow.
    package func keepers() -> [Address] {
        let text = (try? text(of: keepersFile)) ?? nil
        return (text ?? "").split(separator: "\n").compactMap { Address(String($0)) }
    }

    package func note(keeperAt address: Address) throws {
        let others = keepers().filter { $0 != address }
        let all = (others + [address]).suffix(Self.keepersMax)
        let text = all.map { "\($0)\n" }.joined()
        try Self.write(Array(text.utf8), to: keepersFile, mode: 0o600)
    }

    private func text(of file: String) throws -> String? {
        guard FileManager.default.fileExists(atPath: file) else { return nil }
        guard let data = FileManager.default.contents(atPath: file) else {
            throw DirectoryError.unusable("\(file) cannot be read")
        }
        return String(decoding: data, as: UTF8.self).stripped
    }
}
