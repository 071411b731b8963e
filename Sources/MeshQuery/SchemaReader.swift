// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Reads a schema, and refuses what would not be checked.
struct SchemaReader {
    var json: StrictJSON
    /// How many more places it may speak of.
    var left: Int

    /// What says nothing of a value.
    private static let remarks: Set = [
        "$schema", "$id", "$comment", "title", "description", "default", "examples", "deprecated",
        "readOnly", "writeOnly", "format",
    ]

    mutating func node() throws -> ValueSchema.Node {
        left -= 1
        guard left > 0 else { throw QueryRefusal("the schema is too long") }
        var node = ValueSchema.Node()
        if json.kind == .bool {
            node.isNever = !(try json.bool())
            return node
        }
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            if Self.remarks.contains(name) {
                try json.skipValue()
            } else if try !readStructure(name, &node), try !readLimit(name, &node) {
                throw QueryRefusal("the keyword '\(name)' is not supported; remove it")
            }
        }
        return node
    }

    private mutating func readStructure(
        _ name: String, _ node: inout ValueSchema.Node
    ) throws -> Bool {
        switch name {
        case "type":
            let words = json.kind == .array ? try list { try $0.json.text() } : [try json.text()]
            node.kinds = try Set(
                words.map { word in
                    guard let kind = ValueSchema.Kind(rawValue: word) else {
                        throw QueryRefusal("unknown type '\(word)'")
                    }
                    return kind
                })
        case "enum": node.options = try list { try ValueSchema.scalar(&$0.json) }
        case "const": node.options = [try ValueSchema.scalar(&json)]
        case "properties":
            var members = try json.beginObject()
            while let name = try json.nextMember(&members) {
                node.properties[name] = try self.node()
            }
        case "required": node.required = try list { try $0.json.text() }
        case "additionalProperties": node.others = [try self.node()]
        case "items": node.items = [try self.node()]
        default: return false
        }
        return true
    }

    private mutating func readLimit(
        _ name: String, _ node: inout ValueSchema.Node
    ) throws -> Bool {
        switch name {
        case "minItems": node.itemCounts = try range(from: node.itemCounts, name)
        case "maxItems": node.itemCounts = try range(to: node.itemCounts, name)
        case "minLength": node.lengths = try range(from: node.lengths, name)
        case "maxLength": node.lengths = try range(to: node.lengths, name)
        case "minimum": node.least = try number(name)
        case "maximum": node.most = try number(name)
        case "exclusiveMinimum": node.above = try number(name)
        case "exclusiveMaximum": node.below = try number(name)
        case "pattern": node.pattern = try Pattern(try json.text())
        default: return false
        }
        return true
    }

    private mutating func list<T>(_ read: (inout SchemaReader) throws -> T) throws -> [T] {
        var (all, elements): ([T], StrictJSON.Elements) = ([], try json.beginArray())
        while try json.nextElement(&elements, atMost: 256) { all.append(try read(&self)) }
        return all
    }

    private mutating func number(_ name: String) throws -> Double {
        guard case .number(let number) = try ValueSchema.scalar(&json) else {
            throw QueryRefusal("\(name) must be a number")
        }
        return number
    }

    private mutating func count(_ name: String) throws -> Int {
        guard let count = Int(exactly: try json.integer()), count >= 0 else {
            throw QueryRefusal("\(name) must be a non-negative integer")
        }
        return count
    }

    private mutating func range(
        from known: ClosedRange<Int>, _ name: String
    ) throws -> ClosedRange<Int> {
        let least = try count(name)
        guard least <= known.upperBound else {
            throw QueryRefusal("\(name) is greater than the maximum")
        }
        return least...known.upperBound
    }

    private mutating func range(
        to known: ClosedRange<Int>, _ name: String
    ) throws -> ClosedRange<Int> {
        let most = try count(name)
        guard most >= known.lowerBound else {
            throw QueryRefusal("\(name) is less than the minimum")
        }
        return known.lowerBound...most
    }
}
