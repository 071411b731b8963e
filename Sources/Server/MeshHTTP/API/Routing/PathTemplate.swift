// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshBasics

/// The path of a route, written as `"/v1/records/\(.namespace)/\(rest: .key)"`.
struct PathTemplate: Sendable, ExpressibleByStringInterpolation, CustomStringConvertible {
    enum Segment {
        case literal(String)
        case variable(PathVariable)
        /// One or more segments: all that remain, except for the literals that follow.
        case rest(PathVariable)

        fileprivate func matches(_ part: String) -> Bool {
            if case .literal(let text) = self { text == part } else { true }
        }
    }

    struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var segments: [Segment] = []

        init(literalCapacity: Int, interpolationCount: Int) {}

        mutating func appendLiteral(_ literal: String) {
            segments += literal.split(separator: "/").map { .literal(String($0)) }
        }

        mutating func appendInterpolation(_ variable: PathVariable) {
            segments.append(.variable(variable))
        }

        mutating func appendInterpolation(rest variable: PathVariable) {
            segments.append(.rest(variable))
        }
    }

    let segments: [Segment]

    init(stringLiteral path: String) { segments = Self.split(path).map { .literal($0) } }

    init(stringInterpolation: StringInterpolation) { segments = stringInterpolation.segments }

    /// The form in error messages, such as `/v1/records/{namespace}/{key}`.
    var description: String {
        segments.map { segment in
            switch segment {
            case .literal(let text): "/\(text)"
            case .variable(let variable), .rest(let variable): "/{\(variable.name)}"
            }
        }.joined()
    }

    var variables: [PathVariable] {
        segments.compactMap { segment in
            switch segment {
            case .literal: nil
            case .variable(let variable), .rest(let variable): variable
            }
        }
    }

    static func split(_ path: String) -> [String] {
        var path: String = path
        return path.withUTF8 { bytes in
            var parts: [String] = []
            parts.reserveCapacity(6)
            var slash: Int? = bytes.firstIndex(of: UInt8(ascii: "/"))
            while let start = slash.map({ $0 + 1 }) {
                slash = bytes[start...].firstIndex(of: UInt8(ascii: "/"))
                let part = UnsafeBufferPointer(rebasing: bytes[start..<(slash ?? bytes.count)])
                parts.append(String(decoding: part, as: UTF8.self))
            }
            return parts
        }
    }

    /// The values of the variables, or nil if the path does not match. All but a `rest` are
    /// percent-decoded.
    ///
    /// - Throws: a problem for a malformed escape.
    func values(in path: [String]) throws -> [String]? {
        var values: [String] = []
        values.reserveCapacity(2)
        for (index, segment) in segments.enumerated() {
            guard index < path.count else { return nil }
            switch segment {
            case .literal(let text): if path[index] != text { return nil }
            case .variable: values.append(path[index])
            case .rest:
                let suffix: ArraySlice<Segment> = segments[(index + 1)...]
                let end: Int = path.count - suffix.count
                guard end > index, zip(suffix, path[end...]).allSatisfy({ $0.matches($1) })
                else { return nil }
                for position in values.indices {
                    values[position] = try Self.decode(values[position])
                }
                values.append(
                    end == index + 1 ? path[index] : path[index..<end].joined(separator: "/"))
                return values
            }
        }
        return path.count == segments.count ? try values.map(Self.decode) : nil
    }

    private static func decode(_ value: String) throws -> String {
        guard value.utf8.contains(UInt8(ascii: "%")) else { return value }
        guard let text = value.percentDecoded else {
            throw Problem(.badPath, "'\(value)' has a malformed percent escape")
        }
        return text
    }
}

/// A variable of a path template, with its OpenAPI description.
struct PathVariable: Sendable, Equatable {
    let name: String
    var description: String = ""
    var schema: Schema = ["type": "string", "minLength": 1]

    static let name = PathVariable(name: "name")
    static let server = PathVariable(name: "server")
    static let channel = PathVariable(name: "channel")
    static let namespace = PathVariable(
        name: "namespace", description: "The namespace.",
        schema: ["type": "string", "pattern": "^[a-z0-9_][a-z0-9_-]*$", "maxLength": 63])
    static let key = PathVariable(
        name: "key", description: "The key: UTF-8 without NUL. Slashes need no escaping.",
        schema: RecordSchemas.key)
    static let scope = PathVariable(
        name: "scope",
        description: "A namespace and its audience, such as `menu@all` or `orders@site/s12`.",
        schema: .string(matching: Syntax.scope))
}
