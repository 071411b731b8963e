// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBridgeCore

enum TextFile {
    private static let bytesMax = 1 << 20

    static func read(_ path: String) throws(BridgeError) -> String {
        guard let text = String(validating: try bytes(path), as: UTF8.self) else {
            throw BridgeError("\(path) is not UTF-8 text")
        }
        return text
    }

    fileprivate static func bytes(_ path: String) throws(BridgeError) -> [UInt8] {
        guard let file = fopen(path, "re") else { throw failure(path) }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: bytesMax + 1)
        let count = fread(&bytes, 1, bytes.count, file)
        guard ferror(file) == 0 else { throw failure(path) }
        guard count <= bytesMax else { throw BridgeError("\(path) is larger than 1 MiB") }
        return Array(bytes[..<count])
    }

    /// Reads a file of one line, without the line's end or a byte order mark.
    static func secret(_ path: String) throws(BridgeError) -> String {
        let lines = try read(path).trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline)
        guard lines.count == 1, lines[0].utf8.count <= 16 << 10, !lines[0].utf8.contains(0) else {
            throw BridgeError("\(path) must contain one line with the secret")
        }
        return String(lines[0])
    }

    private static func failure(_ path: String) -> BridgeError {
        BridgeError("cannot read \(path): \(String(cString: strerror(errno)))")
    }
}

extension BridgeSettings {
    init(path: String) throws(BridgeError) {
        let bytes = try TextFile.bytes(path)
        do { self = try BridgeSettings(file: bytes, path: path) } catch {
            throw BridgeError("\(path): \(describe(error))")
        }
    }
}

extension Credentials {
    /// Read for every connection, so that a changed password needs no restart.
    func password() throws(BridgeError) -> String? { try passwordFile.map(TextFile.secret) }
}
