// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics

/// The time of the last enrolment ticket or policy that a key directory has signed. The next one
/// must be later, whatever the host's clock says.
struct SigningClock {
    enum Kind: String {
        case ticket, policy
    }

    /// The largest time that fits into a ticket's serial.
    private static let timeMax: UInt64 = (1 << 48) - 1

    /// Milliseconds since 1970 on this host.
    static var now: UInt64 { UInt64(max(0, Date().timeIntervalSince1970 * 1000)) }

    private let kind: Kind
    private let folder: KeyDirectory
    private var file: String { "last-\(kind.rawValue)" }
    var path: String { "\(folder.path)/\(file)" }

    init(_ kind: Kind, in folder: KeyDirectory) { (self.kind, self.folder) = (kind, folder) }

    /// Nil if nothing was signed yet; otherwise less than `UInt64.max`.
    func last() throws -> UInt64? {
        guard FileManager.default.fileExists(atPath: path) else { return nil }
        let text = String(decoding: try folder.read(file), as: UTF8.self)
        guard let time = UInt64(text.stripped), time < .max else {
            throw Failure(
                "\(path) is corrupt: expected a Unix time in milliseconds; write the time of the newest \(kind.rawValue) there, or remove the file"
            )
        }
        return time
    }

    func record(_ time: UInt64) throws { try folder.write(Array("\(time)\n".utf8), file) }

    /// Moves this clock up to the time of a document signed with another copy of the key directory.
    ///
    /// A time at the end of the range is ignored, because it would stop all further signing.
    func advance(to time: UInt64) throws {
        guard time >= Self.now, time < Self.timeMax / 2, time > (try last() ?? 0) else { return }
        try record(time)
    }
}
