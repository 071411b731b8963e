// SPDX-License-Identifier: Apache-2.0

/// The leading numbers of a version. A program does not know its package's suffix, such as `+1`.
package struct SoftwareVersion: Comparable, Sendable {
    private let numbers: [Int]

    package init(_ text: String) {
        let leading: Substring = text.prefix { $0.isNumber || $0 == "." }
        numbers = leading.split(separator: ".").map { Int($0) ?? .max }
    }

    package static func < (lhs: SoftwareVersion, rhs: SoftwareVersion) -> Bool {
        lhs.numbers.lexicographicallyPrecedes(rhs.numbers)
    }
}
