// SPDX-License-Identifier: Apache-2.0

internal import MeshYAML

/// Reads one YAML mapping. Every error names the line and the setting.
struct Section {
    private static let valueBytesMax = 2048

    private let path: String
    private let node: YAMLNode
    /// The directory against which relative file names are resolved.
    private let directory: String
    private var known: [String] = []

    static func read<Value>(
        _ yaml: String, directory: String, wasUTF8: Bool,
        with body: (inout Section) throws -> Value
    ) throws -> Value {
        let documents: [YAMLNode]
        do { documents = try SettingsText.documents(in: yaml) } catch {
            throw BridgeError("invalid YAML: line \(error.line): \(error.reason)")
        }
        if let second = documents.dropFirst().first {
            throw BridgeError(
                "line \(second.line): a second document begins here; remove the '---'")
        }
        guard let root = documents.first else { throw BridgeError("the file has no settings") }
        if !wasUTF8, let line = lineOfReplacementCharacter(in: root) {
            throw BridgeError("line \(line): the text is not valid UTF-8; save the file as UTF-8")
        }
        return try Section(path: "", node: root, directory: directory).read(with: body)
    }

    private static func lineOfReplacementCharacter(in root: YAMLNode) -> Int? {
        var rest = [root]
        while let node = rest.popLast() {
            if node.scalar?.string.unicodeScalars.contains("\u{fffd}") == true { return node.line }
            let children = node.sequence ?? node.mapping?.flatMap { [$0.key, $0.value] }
            rest.append(contentsOf: children ?? [])
        }
        return nil
    }

    /// Runs `body`, and then rejects any setting that it did not read.
    private func read<Value>(with body: (inout Section) throws -> Value) throws -> Value {
        guard node.mapping != nil else { throw failure(nil, "must be a mapping of settings") }
        if let indented = names.first(where: { $0.hasPrefix("\u{a0}") }) {
            throw failure(indented, "is indented with a no-break space; replace it with a space")
        }
        var section = self
        let value = try body(&section)
        if let unknown = names.first(where: { !section.known.contains($0) }) {
            let known = section.known.sorted().joined(separator: ", ")
            throw failure(unknown, "unknown setting; valid here: \(known)")
        }
        return value
    }

    var names: [String] { node.mapping?.map { $0.key.scalar?.string ?? "?" } ?? [] }

    /// The content of each entry of the mapping `name`, without layout, comments or key order.
    func definitions(in name: String) -> [String: String] {
        (entry(name)?.value.mapping ?? []).reduce(into: [:]) {
            $0[$1.key.scalar?.string ?? ""] = name + Self.content($1.value)
        }
    }

    func fingerprint(ignoring ignored: Set<String>) -> String {
        let entries = names.filter { !ignored.contains($0) }.sorted().compactMap(entry)
        return Fingerprint.of(entries.flatMap { [$0.key, $0.value] }.map(Self.content))
    }

    private static func content(_ node: YAMLNode) -> String {
        if let scalar = node.scalar { return node.isNull ? "~" : scalar.string.debugDescription }
        let entries = node.mapping?.map { content($0.key) + ":" + content($0.value) }.sorted()
        return "[\((entries ?? node.sequence?.map(content) ?? []).joined(separator: ","))]"
    }

    private func entry(_ name: String?) -> YAMLNode.Entry? {
        node.mapping?.first { $0.key.scalar?.string == name }
    }

    private func path(to name: String?) -> String {
        [path, name ?? ""].filter { !$0.isEmpty }.joined(separator: ".")
    }

    func failure(_ name: String?, _ reason: String) -> BridgeError {
        let line = (entry(name)?.key ?? node).line
        let setting = path(to: name)
        return BridgeError("line \(line): \(setting.isEmpty ? "the file" : setting): \(reason)")
    }

    private mutating func value(_ name: String) -> YAMLNode? {
        if !known.contains(name) { known.append(name) }
        guard let value = entry(name)?.value else { return nil }
        return value.isNull ? nil : value
    }

    private func text(of node: YAMLNode, _ name: String) throws -> String {
        guard let text = node.scalar?.string else {
            throw failure(name, "must be text; put a value that starts with a brace in quotes")
        }
        guard (1...Self.valueBytesMax).contains(text.utf8.count), !text.utf8.contains(0) else {
            throw failure(name, "must have 1 to \(Self.valueBytesMax) bytes, and no NUL")
        }
        return text
    }

    mutating func text(_ name: String) throws -> String? {
        try value(name).map { try text(of: $0, name) }
    }

    /// Reads a list, or a single value as a list of one.
    mutating func list(_ name: String) throws -> [String] {
        guard let value = value(name) else { return [] }
        return try (value.sequence ?? [value]).map { try text(of: $0, name) }
    }

    mutating func requiredList(_ name: String) throws -> [String] {
        let values = try list(name)
        guard !values.isEmpty else { throw failure(name, "is required") }
        return values
    }

    mutating func optional<Value>(_ name: String, parse: (String) throws -> Value) throws -> Value?
    {
        try text(name).map { text in try checking(name) { try parse(text) } }
    }

    mutating func required<Value>(
        _ name: String, default fallback: String? = nil, parse: (String) throws -> Value
    ) throws -> Value {
        guard let text = try text(name) ?? fallback else { throw failure(name, "is required") }
        return try checking(name) { try parse(text) }
    }

    mutating func tree<Value>(_ name: String, parse: (YAMLNode) throws -> Value) throws -> Value? {
        try value(name).map { node in try checking(name) { try parse(node) } }
    }

    /// Attributes an error of `body` to a setting.
    func checking<Value>(_ name: String, _ body: () throws -> Value) throws -> Value {
        do { return try body() } catch { throw failure(name, "\(error)") }
    }

    mutating func choice<Value>(
        _ name: String, of values: KeyValuePairs<String, Value>, default fallback: String? = nil
    ) throws -> Value {
        try required(name, default: fallback) { text in
            for (word, meaning) in values where word.lowercased() == text.lowercased() {
                return meaning
            }
            throw BridgeError("must be one of " + values.map(\.key).joined(separator: ", "))
        }
    }

    mutating func flag(_ name: String) throws -> Bool {
        try required(name, default: "false") { text in
            if let flag = SettingsText.flagWords[text.lowercased()] { return flag }
            throw BridgeError("must be one of true, false")
        }
    }

    mutating func integer(_ name: String, in range: ClosedRange<Int>, default fallback: Int) throws
        -> Int
    {
        try required(name, default: "\(fallback)") { text in
            if let value = Int(text), range.contains(value) { return value }
            throw BridgeError("must be an integer from \(range.lowerBound) to \(range.upperBound)")
        }
    }

    mutating func file(_ name: String) throws -> String? {
        try text(name).map { $0.hasPrefix("/") ? $0 : "\(directory)/\($0)" }
    }

    mutating func section<Value>(_ name: String, with body: (inout Section) throws -> Value) throws
        -> Value?
    {
        try value(name).map {
            try Section(path: path(to: name), node: $0, directory: directory).read(with: body)
        }
    }
}
