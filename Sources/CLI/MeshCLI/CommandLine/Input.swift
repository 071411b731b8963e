// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshCore

/// A value from the command line, or from standard input.
enum Input {
    static func bytes(_ value: String?) throws -> [UInt8] {
        guard let value, value != "-" else {
            return try SystemFile.standardInput.readWhole()
        }
        return Array(value.utf8)
    }

    /// A program that fails in a pipe usually writes nothing.
    static func risks(ofPiped bytes: [UInt8], for key: String) -> [String] {
        bytes.isEmpty ? ["the input is empty, so '\(key)' will have an empty value"] : []
    }

    /// The default media type. JSON is detected, because only JSON values are shown by field.
    static func mediaType(of bytes: [UInt8]) -> String {
        let first = bytes.first { !" \t\r\n".utf8.contains($0) }
        if first == UInt8(ascii: "{") || first == UInt8(ascii: "[") {
            do {
                try StrictJSON.check(bytes)
                return "application/json"
            } catch {
                Console.warn(
                    "the value is not valid JSON (\(error.reason), at byte \(error.offset)), so it is sent as plain bytes; correct it, or give --type"
                )
            }
        }
        return "application/octet-stream"
    }
}
