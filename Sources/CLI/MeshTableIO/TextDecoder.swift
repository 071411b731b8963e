// SPDX-License-Identifier: Apache-2.0

import CICU
import MeshTable

/// Converts a stream to valid UTF-8 with ICU.
///
/// The encoding is that of the byte-order mark, else the one that the caller names, else UTF-8.
/// The text before an invalid byte is returned before the error is thrown, so that a reader can
/// tell the line.
package final class TextDecoder {
    /// As in browsers, these names mean what Windows writes under them.
    private static let aliases: [String: String] = [
        "ISO-8859-1": "windows-1252", "UTF-16": "UTF-16LE",
    ]

    let encoding: String
    private let source: ByteStream
    private let converter: OpaquePointer
    /// What to do about an invalid byte.
    private let remedy: String
    /// The line breaks before the byte-order mark, until they are read.
    private var lineBreaks: [UInt8]?
    private var input: Bytes
    private var isAtEnd: Bool = false
    private var isValid: Bool = true
    /// The first runs of bytes beyond ASCII, each with the byte that ends it. Nil for Unicode.
    private var sample: [UInt8]?

    init(_ source: @escaping ByteStream, encoding named: String?) throws {
        var start: [UInt8] = try readStart(of: source, count: FileFormat.startCount)
        // Web applications print stray white space before a download.
        let stray: Bytes = start.prefix { $0.isSpace || $0.isLineBreak }
        let rest = Array(start[stray.endIndex...])
        var markLength: Int32 = 0
        let encoding: String
        if let marked = mesh_encoding_of_mark(rest, Int32(rest.count), &markLength) {
            encoding = String(cString: marked)
            remedy = "its byte-order mark names that encoding, so the file is damaged or mixed"
            start = Array(rest.dropFirst(Int(markLength)))
            lineBreaks = stray.filter(\.isLineBreak)
        } else if let named {
            encoding = named
            remedy = "check --encoding"
        } else if rest.prefix(while: { !$0.isLineBreak }).contains(0) {
            throw TableError(
                "this is not text; use CSV, TSV, JSON or xlsx, or give --encoding utf16le or utf16be for UTF-16 without a byte-order mark"
            )
        } else {
            encoding = "UTF-8"
            remedy =
                "give the file's --encoding, such as windows-1252 (Western Europe), windows-1250 (Central Europe) or shift_jis (Japan)"
        }
        guard let name = Self.canonicalName(of: encoding),
            let converter = mesh_decoder_open(Self.aliases[name] ?? name)
        else { throw TableError("unknown encoding '\(encoding)'") }
        self.encoding = encoding
        self.converter = converter
        self.source = source
        input = start[...]
        sample = name.hasPrefix("UTF") ? nil : []
        extendSample()
    }

    deinit { mesh_decoder_close(converter) }

    /// Whether the whole input has been read, and would be another valid text in UTF-8.
    var isAmbiguous: Bool {
        guard isAtEnd, let sample, !sample.isEmpty else { return false }
        return String(validating: sample, as: UTF8.self) != nil
    }

    /// Returns nil if ICU does not know the name. Case and punctuation do not matter.
    package static func canonicalName(of encoding: String) -> String? {
        mesh_encoding_name(encoding).map { String(cString: $0) }
    }

    func read() throws -> [UInt8] {
        if let text = lineBreaks.take(), !text.isEmpty { return text }
        while isValid {
            if input.isEmpty, !isAtEnd {
                input = try source()[...]
                isAtEnd = input.isEmpty
                extendSample()
            }
            let text: [UInt8] = convert()
            if !text.isEmpty || (isAtEnd && isValid) { return text }
        }
        throw TableError("not valid \(encoding); \(remedy)")
    }

    private func extendSample() {
        guard var runs = sample.take() else { return }
        for byte in input where (runs.last ?? 0) >= 0x80 || (byte >= 0x80 && runs.count < 4096) {
            runs.append(byte)
        }
        sample = runs
    }

    private func convert() -> [UInt8] {
        var used: Int = input.count
        defer { input = input.dropFirst(used) }
        return [UInt8](unsafeUninitializedCapacity: 2 * InputFile.chunkSize) { text, count in
            let output: UnsafeMutablePointer<UInt8>? = text.baseAddress
            count = text.count
            isValid = input.withUnsafeBytes { bytes in
                mesh_decoder_convert(converter, bytes.baseAddress, &used, output, &count, isAtEnd)
            }
        }
    }
}
