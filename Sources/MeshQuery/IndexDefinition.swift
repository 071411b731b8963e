// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// By which fields the records of a namespace are found.
///
/// It is a record of `_indexes@all` under the namespace's name, in JSON. Layout: the article
/// `Queries`.
package struct IndexDefinition: Hashable, Sendable {
    /// The media type of the record.
    package static let contentType = "application/json"
    /// Most fields, and most fields of text.
    package static let fieldsMax = 32
    package static let textsMax = 8

    /// What a field's values are taken for.
    package enum Kind: String, Sendable {
        /// As they stand.
        case any
        /// Numbers, also where they stand as text, as they do after an import of a table.
        case number
        /// Text, also where they stand as numbers.
        case text
    }

    /// A field.
    package struct Field: Hashable, Sendable, CustomStringConvertible {
        package let path: FieldPath
        package let kind: Kind

        /// Names both.
        package init(_ path: FieldPath, _ kind: Kind = .any) {
            self.path = path
            self.kind = kind
        }

        /// Reads `price` or `price:number`; nil where it is no field.
        package init?(_ text: String) {
            let parts = text.split(separator: ":", omittingEmptySubsequences: false)
            guard (1...2).contains(parts.count), let path = FieldPath(parts[0]), !path.isBuiltIn
            else { return nil }
            let kind = parts.count == 1 ? .any : Kind(rawValue: String(parts[1]))
            guard let kind else { return nil }
            self.init(path, kind)
        }

        /// As people write it.
        package var description: String { kind == .any ? "\(path)" : "\(path):\(kind)" }
    }

    /// How text is cut into what is looked for.
    package enum Parts: String, Sendable {
        /// Words, found by their beginnings: for languages that put spaces between them.
        case words
        /// Any three letters in a row.
        case trigrams
    }

    /// The fields, each once.
    package let fields: [Field]
    /// The fields whose text is searched.
    package let texts: [FieldPath]
    /// How it is cut.
    package let parts: Parts

    /// Names all; the caller has checked the counts.
    package init(fields: [Field], texts: [FieldPath] = [], parts: Parts = .words) {
        self.fields = fields
        self.texts = texts
        self.parts = parts
    }

    /// The body of a record.
    package var encoded: [UInt8] {
        // No path needs an escape.
        func list(_ all: [String]) -> String {
            "[\(all.map { "\"\($0)\"" }.joined(separator: ","))]"
        }
        let (fields, texts) = (fields.map(\.description), texts.map(\.description))
        let text =
            "{\"fields\":\(list(fields)),\"text\":\(list(texts)),\"parts\":\"\(parts.rawValue)\"}"
        return Array(text.utf8)
    }

    /// Why a definition is refused.
    package struct Refusal: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    /// Reads the body of a record.
    package init(decoding bytes: [UInt8]) throws(Refusal) {
        do {
            try StrictJSON.check(bytes)
            var json = try StrictJSON(bytes)
            self = try Self.read(&json)
        } catch let failure as StrictJSON.Failure {
            throw Refusal(description: "byte \(failure.offset): \(failure.reason)")
        } catch let refusal as Refusal {
            throw refusal
        } catch { throw Refusal(description: "\(error)") }
    }

    private static func read(_ json: inout StrictJSON) throws -> IndexDefinition {
        var (fields, texts, parts): ([Field], [FieldPath], Parts) = ([], [], .words)
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "fields":
                fields = try list(&json, atMost: fieldsMax) {
                    guard let field = Field($0) else {
                        throw Refusal(description: "'\($0)' is not a valid field path")
                    }
                    return field
                }
            case "text":
                texts = try list(&json, atMost: textsMax) {
                    guard let path = FieldPath($0), path.list == nil, !path.isBuiltIn else {
                        throw Refusal(description: "'\($0)' is not a valid text field")
                    }
                    return path
                }
            case "parts":
                let word = try json.text()
                guard let known = Parts(rawValue: word) else {
                    throw Refusal(description: "parts must be words or trigrams, not '\(word)'")
                }
                parts = known
            default: throw Refusal(description: "unknown member '\(name)'")
            }
        }
        if let twice = fields.map(\.path).firstTwice ?? texts.firstTwice {
            throw Refusal(description: "'\(twice)' is listed twice")
        }
        return IndexDefinition(fields: fields, texts: texts, parts: parts)
    }

    private static func list<T>(
        _ json: inout StrictJSON, atMost most: Int, _ read: (String) throws -> T
    ) throws -> [T] {
        var (all, elements): ([T], StrictJSON.Elements) = ([], try json.beginArray())
        while try json.nextElement(&elements, atMost: most) {
            all.append(try read(try json.text()))
        }
        return all
    }

    /// The kind of a field; nil where it is not named.
    package func kind(of path: FieldPath) -> Kind? {
        path.isBuiltIn ? .any : fields.first { $0.path == path }?.kind
    }
}

extension Array where Element: Hashable {
    /// The first element that stood before.
    fileprivate var firstTwice: Element? {
        var seen: Set<Element> = []
        return first { !seen.insert($0).inserted }
    }
}
