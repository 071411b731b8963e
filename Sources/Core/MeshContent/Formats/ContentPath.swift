// SPDX-License-Identifier: Apache-2.0

/// Validates the file paths of a release. A valid path cannot escape the release's directory, and
/// names the same file on every file system and web server.
package enum ContentPath {
    private static let windowsDevices: Set<String> = [
        "con", "prn", "aux", "nul", "com1", "com2", "com3", "com4", "com5", "com6", "com7", "com8",
        "com9", "lpt1", "lpt2", "lpt3", "lpt4", "lpt5", "lpt6", "lpt7", "lpt8", "lpt9",
    ]

    /// Returns the reason why a path is invalid, or nil if it is valid.
    package static func violation(_ bytes: [UInt8]) -> String? {
        guard (1...ContentSpecification.pathBytesMax).contains(bytes.count) else {
            return "a path has 1 to \(ContentSpecification.pathBytesMax) bytes"
        }
        guard let text = String(validating: bytes, as: UTF8.self) else { return "not UTF-8" }
        if bytes.contains(where: { $0 < 0x20 || $0 == 0x7f || $0 == 0x5c }) {
            return "control characters and backslashes are not allowed"
        }
        for part in bytes.split(separator: 0x2f, omittingEmptySubsequences: false) {
            if part.isEmpty { return "an empty part, or a slash at an end" }
            if part.count > ContentSpecification.componentBytesMax {
                return "a part of more than \(ContentSpecification.componentBytesMax) bytes"
            }
            if part.elementsEqual([0x2e]) || part.elementsEqual([0x2e, 0x2e]) {
                return "'.' and '..' are not allowed"
            }
            // The bytes rule out most names cheaply. The format's rule is on characters, where a
            // combining mark hides the dot or slash before it.
            let stem: ArraySlice<UInt8> = part.prefix { $0 != 0x2e }
            if stem.count <= 4, isDevice(String(decoding: stem, as: UTF8.self)[...]),
                text.split(separator: "/").contains(where: isDevice)
            {
                return "the name of a device"
            }
        }
        return nil
    }

    private static func isDevice(_ name: Substring) -> Bool {
        windowsDevices.contains(name.prefix { $0 != "." }.lowercased())
    }

    /// Paths with the same folded form collide on a case-insensitive file system.
    static func folded(_ path: String) -> String { path.lowercased() }
}
