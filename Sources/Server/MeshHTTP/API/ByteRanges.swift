// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshHTTPServer
internal import NIOHTTP1

extension Response {
    /// Sets the status and the length for the bytes that a request selects (RFC 9110, §14).
    ///
    /// - Returns: The bytes to send; nil if the response has no body.
    mutating func selectRange(for request: Request, size: Int, tag: String) -> Range<Int>? {
        var range: Range<Int> = 0..<size
        let matchesIfRange: Bool = request.headers[.ifRange].map { $0 == "\"\(tag)\"" } ?? true
        if let text = request.headers[.range], matchesIfRange, request.method == .GET {
            switch Self.range(text, of: size) {
            case .whole: break
            case .part(let part):
                range = part
                status = .partialContent
                headers[.contentRange] = "bytes \(part.lowerBound)-\(part.upperBound - 1)/\(size)"
            case .unsatisfiable:
                status = .rangeNotSatisfiable
                headers[.contentRange] = "bytes */\(size)"
                return nil
            }
        }
        headers[.contentLength] = "\(range.count)"
        return request.method == .HEAD || range.isEmpty ? nil : range
    }

    private enum RangeSelection {
        case whole
        case part(Range<Int>)
        case unsatisfiable
    }

    /// Parses a `Range` header. Multiple or malformed ranges select the whole file, as RFC 9110,
    /// §14.2 allows.
    private static func range(_ text: String, of size: Int) -> RangeSelection {
        guard text.hasPrefix("bytes="), !text.contains(",") else { return .whole }
        let ends = text.dropFirst(6).split(separator: "-", omittingEmptySubsequences: false)
            .map { $0.stripped }
        guard ends.count == 2 else { return .whole }
        let digits = (ends[0] + ends[1]).utf8
        guard digits.allSatisfy({ (48...57).contains($0) }), !digits.isEmpty else { return .whole }
        if ends[0].isEmpty {
            let count = Int(ends[1]) ?? size
            return count == 0 || size == 0 ? .unsatisfiable : .part(max(0, size - count)..<size)
        }
        guard let first = Int(ends[0]), first < size else { return .unsatisfiable }
        let last = ends[1].isEmpty ? size - 1 : min(Int(ends[1]) ?? size - 1, size - 1)
        return last < first ? .whole : .part(first..<(last + 1))
    }
}
