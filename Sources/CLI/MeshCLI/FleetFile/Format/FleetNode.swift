// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshCore
import MeshYAML

/// A value in a fleet file. The caller chooses its type, so a site can be called `no` or `007`.
struct FleetNode {
    private static let typographicQuotes: String = "“”„‘’‚«»"

    let yaml: YAMLNode
    /// Such as `sites.york.groups`; empty for the whole file.
    let path: String
    /// The line of its key, if it has one.
    let line: Int

    func error(_ reason: String) -> FleetFileError {
        FleetFileError(path.isEmpty ? reason : "\(path): \(reason)", line: line)
    }

    /// Gives this node's line to the errors of a check that knows nothing of the file.
    func locating<Value>(_ check: () throws -> Value) throws -> Value {
        do { return try check() } catch let error where !(error is FleetFileError) {
            throw self.error(Failure.message(of: error))
        }
    }

    /// The entries of a map, in the file's order. An empty value is an empty map.
    func entries() throws -> [(key: String, value: FleetNode)] {
        if yaml.isNull { return [] }
        guard let mapping = yaml.mapping else { throw error("expected lines of KEY: VALUE") }
        return try mapping.map { key, value in
            let node = FleetNode(yaml: key, path: path, line: key.line)
            let name: String = try node.text()
            guard name != "<<" || key.scalar?.style == .quoted else {
                throw node.error("merge keys (<<) are not supported; write the members out")
            }
            let child: String = path.isEmpty ? name : "\(path).\(name)"
            return (name, FleetNode(yaml: value, path: child, line: key.line))
        }
    }

    /// A map with fixed keys.
    func members(_ known: [String], required: [String] = []) throws -> [String: FleetNode] {
        var members: [String: FleetNode] = [:]
        for (key, value) in try entries() {
            guard known.contains(key) else {
                throw value.error("unknown member; use \(known.joined(separator: ", "))")
            }
            members[key] = value
        }
        if let missing = required.first(where: { members[$0] == nil }) {
            throw error("'\(missing)' is missing")
        }
        return members
    }

    /// A map whose keys are names that the operator chose.
    func named<Value>(_ read: (FleetNode) throws -> Value) throws -> [String: Value] {
        try entries().reduce(into: [:]) {
            $0[try $1.value.checked(name: $1.key)] = try read($1.value)
        }
    }

    func checked(name: String) throws -> String {
        if Name.isValid(name) { return name }
        throw error("'\(name)' is not a valid name: use up to 63 letters, digits, '.', '_' or '-'")
    }

    /// The items of a list. An empty value is an empty list.
    func items() throws -> [FleetNode] {
        if yaml.isNull { return [] }
        guard let items = yaml.sequence else { throw error("expected a list in [brackets]") }
        return items.map { FleetNode(yaml: $0, path: path, line: $0.line) }
    }

    /// A list of distinct texts.
    ///
    /// - Parameter expected: what `isValid` accepts, worded to follow "is not".
    func list(of expected: String, where isValid: (String) -> Bool = { _ in true }) throws
        -> [String]
    {
        var seen: Set<String> = []
        return try items().map { item in
            let text: String = try item.text()
            let hasSeparator: Bool = text.contains { $0.isWhitespace || $0 == "," || $0 == ";" }
            guard !hasSeparator || item.yaml.scalar?.style == .quoted else {
                throw item.error("'\(text)' looks like several items; write [a, b], or use quotes")
            }
            guard isValid(text) else { throw item.error("'\(text)' is not \(expected)") }
            guard seen.insert(text).inserted else { throw item.error("'\(text)' is listed twice") }
            return text
        }
    }

    func text() throws -> String {
        guard let scalar = yaml.scalar else {
            throw error("expected one value, not a \(yaml.mapping == nil ? "list" : "map")")
        }
        guard !yaml.isNull else { throw error("the value is missing") }
        // Quotes make a no-break space deliberate.
        if scalar.style == .quoted, scalar.tag == nil, !scalar.string.contains("\u{fffd}") {
            return scalar.string
        }
        if let flaw = SettingsText.flaw(of: scalar) { throw error("the text \(flaw)") }
        if let first = scalar.string.first, Self.typographicQuotes.contains(first) {
            throw error("the text is in typographic quotes; use \" or none")
        }
        return scalar.string.stripped
    }

    func flag() throws -> Bool {
        let text: String = try text()
        if let flag = SettingsText.flagWords[text.lowercased()] { return flag }
        throw error("expected true or false, not '\(text)'")
    }

    func number(in range: ClosedRange<Int>) throws -> Int {
        let text: String = try text()
        if let number = Int(text), range.contains(number) { return number }
        throw error(
            "expected a whole number from \(range.lowerBound) to \(range.upperBound), not '\(text)'"
        )
    }
}
