// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Lists the fields by which a namespace's records can be filtered, sorted and searched.
///
/// It is stored as JSON in `_indexes@all` under the namespace's name. See the article `Queries`.
package struct IndexDefinition: Hashable, Sendable {
    package static let contentType = "application/json"
    /// The maximum numbers of indexed fields and of full-text fields.
    package static let fieldsMax = 32
    package static let textsMax = 8

    /// The type to which a field's values are converted.
    package enum Kind: String, Sendable {
        /// Values keep their JSON type.
        case any
        /// Numeric strings, which are common after the import of a table, become numbers.
        case number
        /// Numbers become text.
        case text
        /// Accepts true, false, yes, no, 1 and 0.
        case boolean
    }

    package struct Field: Hashable, Sendable, CustomStringConvertible {
        package let path: FieldPath
        package let kind: Kind

        package init(_ path: FieldPath, _ kind: Kind = .any) {
            self.path = path
            self.kind = kind
        }

        /// Parses `price` or `price:number`. Returns nil if the field is invalid or built in.
        package init?(_ text: String) {
            guard let parts = text.splitOutsideQuotes(at: ":"), parts.count <= 2,
                let path = FieldPath(parts[0]), !path.isBuiltIn
            else { return nil }
            let kind = parts.count == 1 ? .any : Kind(rawValue: parts[1])
            guard let kind else { return nil }
            self.init(path, kind)
        }

        package var description: String { kind == .any ? "\(path)" : "\(path):\(kind)" }
    }

    /// How text is split into tokens for full-text search. The JSON member is named `parts`.
    package enum Tokenizer: String, Sendable {
        /// Words, matched by prefix. This suits languages that put spaces between words.
        case words
        /// Every sequence of three characters.
        case trigrams
    }

    /// The fields that every record has beside its key, site and value. An index that declares a
    /// field of the same name sees that member of the value instead.
    package static let metadata: [Field] = [Field(.written, .number), Field(.writer, .text)]

    package let fields: [Field]
    /// The fields that full-text search covers.
    package let texts: [FieldPath]
    package let tokenizer: Tokenizer
    /// The BCP 47 tag of the collation; nil for the order that most languages share.
    package let locale: String?

    /// The caller must check the limits, and that no field is listed twice.
    package init(
        fields: [Field], texts: [FieldPath] = [], tokenizer: Tokenizer = .words,
        locale: String? = nil
    ) {
        self.fields = fields
        self.texts = texts
        self.tokenizer = tokenizer
        self.locale = locale
    }

    package var encoded: [UInt8] {
        func list(_ all: [some CustomStringConvertible]) -> String {
            "[\(all.map(\.description.quoted).joined(separator: ","))]"
        }
        let rest = locale.map { ",\"locale\":\($0.quoted)" } ?? ""
        let text =
            "{\"fields\":\(list(fields)),\"text\":\(list(texts)),\"parts\":\"\(tokenizer)\"\(rest)}"
        return Array(text.utf8)
    }

    /// The subset that version 0.1.0 can parse. That version ignores a definition that exceeds it.
    package var baseline: IndexDefinition {
        IndexDefinition(
            fields: fields.filter(\.path.isPlain).map { $0.kind == .boolean ? Field($0.path) : $0 },
            texts: texts.filter(\.isPlain), tokenizer: tokenizer)
    }

    package struct ParseError: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    package init(decoding bytes: [UInt8]) throws(ParseError) {
        do {
            try StrictJSON.check(bytes)
            var json = try StrictJSON(bytes)
            self = try Self.read(&json)
        } catch let failure as StrictJSON.Failure {
            throw ParseError(description: "byte \(failure.offset): \(failure.reason)")
        } catch { throw ParseError(description: "\(error)") }
    }

    private static func read(_ json: inout StrictJSON) throws -> IndexDefinition {
        var (fields, texts, tokenizer): ([Field], [FieldPath], Tokenizer) = ([], [], .words)
        var locale: String?
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "fields":
                fields = try list(&json, atMost: fieldsMax) {
                    guard let field = Field($0) else {
                        throw ParseError(
                            description:
                                "'\($0)' is not a valid field; use a path with an optional :number, :text or :boolean, and put a name that contains a colon in double quotes"
                        )
                    }
                    return field
                }
            case "text":
                texts = try list(&json, atMost: textsMax) {
                    guard let path = FieldPath($0), path.list == nil, !path.isBuiltIn else {
                        throw ParseError(description: "'\($0)' is not a valid text field")
                    }
                    return path
                }
            case "parts":
                let word = try json.text()
                guard let known = Tokenizer(rawValue: word) else {
                    throw ParseError(description: "parts must be words or trigrams, not '\(word)'")
                }
                tokenizer = known
            case "locale":
                let tag = try json.text()
                guard (2...64).contains(tag.utf8.count),
                    tag.utf8.allSatisfy({ $0.isLetter || $0.isDigit || $0 == UInt8(ascii: "-") })
                else {
                    throw ParseError(
                        description: "'\(tag)' is not a language tag such as sv or de-AT")
                }
                locale = tag
            default: throw ParseError(description: "unknown member '\(name)'")
            }
        }
        if let duplicate = fields.map(\.path).firstDuplicate ?? texts.firstDuplicate {
            throw ParseError(description: "'\(duplicate)' is listed twice")
        }
        return IndexDefinition(fields: fields, texts: texts, tokenizer: tokenizer, locale: locale)
    }

    private static func list<T>(
        _ json: inout StrictJSON, atMost limit: Int, _ read: (String) throws -> T
    ) throws -> [T] {
        var (all, elements): ([T], StrictJSON.Elements) = ([], try json.beginArray())
        while try json.nextElement(&elements, atMost: limit) {
            all.append(try read(try json.text()))
        }
        return all
    }

    /// The type of a field; nil if it is not indexed.
    package func kind(of path: FieldPath) -> Kind? {
        switch path {
        case .key, .site: .text
        case .value: .any
        default: (fields.first { $0.path == path } ?? Self.metadata.first { $0.path == path })?.kind
        }
    }

    package func declares(_ path: FieldPath) -> Bool { fields.contains { $0.path == path } }

    /// Whether a declared field takes the name of one of `metadata`.
    package func hidesMetadata(_ path: FieldPath) -> Bool {
        declares(path) && Self.metadata.contains { $0.path == path }
    }
}

extension Array where Element: Hashable {
    fileprivate var firstDuplicate: Element? {
        var seen: Set<Element> = []
        return first { !seen.insert($0).inserted }
    }
}
