// SPDX-License-Identifier: Apache-2.0

extension Duration {
    /// Parses a request's `wait` parameter, such as `500ms` or `2s`.
    package init?(wait text: String) {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard (1...5).contains(digits.count), let count = Int(digits) else { return nil }
        switch text.dropFirst(digits.count) {
        case "ms": self = .milliseconds(count)
        case "s": self = .seconds(count)
        default: return nil
        }
    }
}
