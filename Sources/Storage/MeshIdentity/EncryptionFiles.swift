// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
package import MeshCore

/// Whether a directory's records are encrypted at rest, and which servers hold the key in escrow.
extension DataDirectory {
    package enum Encryption: Hashable, Sendable {
        case none
        /// Encryption was requested, but no key or records exist yet.
        case pending
        /// The records are encrypted under the key with this ID.
        case enabled(Digest)
    }

    /// Beyond this many addresses of escrow servers, the oldest is dropped.
    package static let escrowAddressesMax = 16

    private var encryptionFile: String { path + "/sealed" }
    private var escrowFile: String { path + "/keepers" }

    package func encryption() throws -> Encryption {
        guard let text = try text(of: encryptionFile) else { return .none }
        if text == "new" { return .pending }
        guard let keyID = Hex.decode(text).flatMap({ Digest($0) }) else {
            throw DirectoryError.unusable("\(encryptionFile) is corrupt: it contains no key ID")
        }
        return .enabled(keyID)
    }

    package func write(encryption: Encryption) throws {
        let text: String
        switch encryption {
        case .none: preconditionFailure("encryption cannot be turned off")
        case .pending: text = "new"
        case .enabled(let keyID): text = "\(keyID)"
        }
        try Self.write(Array((text + "\n").utf8), to: encryptionFile, mode: 0o600)
    }

    /// The last known addresses of the servers that hold the key in escrow.
    package func escrowAddresses() -> [Address] {
        let text = (try? text(of: escrowFile)) ?? ""
        return text.split(separator: "\n").compactMap { Address(String($0)) }
    }

    package func remember(escrowAt address: Address) throws {
        let others = escrowAddresses().filter { $0 != address }
        let all = (others + [address]).suffix(Self.escrowAddressesMax)
        let text = all.map { "\($0)\n" }.joined()
        try Self.write(Array(text.utf8), to: escrowFile, mode: 0o600)
    }

    private func text(of file: String) throws -> String? {
        guard FileManager.default.fileExists(atPath: file) else { return nil }
        guard let data = FileManager.default.contents(atPath: file) else {
            throw DirectoryError.unusable("\(file) cannot be read")
        }
        return String(decoding: data, as: UTF8.self).stripped
    }
}
