// SPDX-License-Identifier: Apache-2.0

#if canImport(Darwin)
    internal import Darwin
#else
    internal import Glibc
#endif

extension Double {
    /// The number in decimal notation, rounded as by `printf`.
    package func fixed(places: Int32) -> String {
        let length = Int(withVaList([places, self]) { vsnprintf(nil, 0, "%.*f", $0) })
        var bytes = [UInt8](repeating: 0, count: length + 1)
        _ = withVaList([places, self]) { vsnprintf(&bytes, length + 1, "%.*f", $0) }
        return String(decoding: bytes.dropLast(), as: UTF8.self)
    }
}

extension StringProtocol {
    /// The text without white space and line breaks at its ends. That includes the zero-width
    /// space, which copying from a web page can add.
    package var stripped: String { stripping { $0.properties.isWhitespace || $0 == "\u{200b}" } }

    /// A host without the brackets of an IPv6 literal.
    package var unbracketed: String { stripping { $0 == "[" || $0 == "]" } }

    private func stripping(_ isStripped: (Unicode.Scalar) -> Bool) -> String {
        var scalars: Substring.UnicodeScalarView = String(self).unicodeScalars.drop(
            while: isStripped)
        while let last = scalars.last, isStripped(last) { scalars.removeLast() }
        return String(scalars)
    }

    package func padded(to width: Int) -> String {
        String(self) + String(repeating: " ", count: Swift.max(0, width - count))
    }
}
