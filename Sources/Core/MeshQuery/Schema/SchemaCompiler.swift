// SPDX-License-Identifier: Apache-2.0

/// Compiles a schema document. It refuses unknown keywords, which are usually misspelt constraints.
struct SchemaCompiler {
    private typealias ID = SchemaNode.ID
    private typealias Location = SchemaLinker.Location

    private static let subschemasMax = 4096
    private static let patternMemoryMax = 128 << 20

    private let ignoresIdentifiers: Bool
    private var dialect = SchemaDialect.draft2020
    private var linker = SchemaLinker()
    private var nodes: [SchemaNode?] = []
    private var patterns: [SchemaValue.Text: SchemaPattern] = [:]
    private var patternMemory = 0

    /// - Parameter ignoresIdentifiers: whether to skip `$schema` and `$id`, as version 0.1.0 did.
    static func compile(
        _ document: SchemaValue, ignoresIdentifiers: Bool
    ) throws(QueryError) -> SchemaGraph {
        var compiler = Self(ignoresIdentifiers: ignoresIdentifiers)
        _ = try compiler.subschema(document, at: Location())
        let graph = SchemaGraph(
            nodes: compiler.nodes.compactMap { $0 }, references: try compiler.linker.resolve())
        if let id = graph.cyclicNode {
            throw compiler.linker.locations[id].refusal(
                "references form a cycle that never reaches a property or an item")
        }
        return graph
    }

    private mutating func subschema(
        _ value: SchemaValue, at location: Location
    ) throws(QueryError) -> ID {
        guard nodes.count < Self.subschemasMax else {
            throw QueryError("the schema has more than \(Self.subschemasMax) subschemas")
        }
        let outerDialect = dialect
        defer { dialect = outerDialect }
        if let uri = try identifier("$schema", of: value, at: location) {
            guard let named = SchemaDialect(uri: uri) else {
                throw location.refusal(
                    "$schema '\(uri)' is not supported; use https://json-schema.org/draft/2020-12/schema"
                )
            }
            dialect = named
        }
        var location = location
        let uri = try identifier("$id", of: value, at: location)
        let id = try linker.addSubschema(at: &location, identifier: uri)
        nodes.append(nil)
        var keywords = SchemaNode.Keywords()
        switch value {
        case .bool(let isAllowed): keywords.general.isNever = !isAllowed
        case .object(let members):
            for member in members {
                let name = String(decoding: member.name, as: UTF8.self)
                if SchemaDialect.isAnnotation(name) { continue }
                guard dialect.agrees(on: name, besideReference: value["$ref".utf8] != nil) else {
                    throw location.refusal(
                        "'\(name)' means something else here in the draft that $schema names; use draft 2020-12"
                    )
                }
                let keyword = SchemaKeyword(name: name, value: member.value, owner: location)
                try read(keyword, of: id, into: &keywords)
            }
        default:
            throw location.refusal("a schema must be an object or a boolean, not \(value.summary)")
        }
        nodes[id] = SchemaNode(keywords, resource: location.resource)
        return id
    }

    private func identifier(
        _ name: String, of schema: SchemaValue, at location: Location
    ) throws(QueryError) -> String? {
        guard !ignoresIdentifiers, let value = schema[name.utf8] else { return nil }
        return try SchemaKeyword(name: name, value: value, owner: location).text()
    }

    private mutating func read(
        _ keyword: SchemaKeyword, of id: ID, into keywords: inout SchemaNode.Keywords
    ) throws(QueryError) {
        switch keyword.name {
        case "$schema", "$id": break
        case "$defs", "definitions": _ = try namedSubschemas(keyword)
        case "$anchor", "$dynamicAnchor":
            try linker.addAnchor(keyword.text(), to: id, isDynamic: keyword.name != "$anchor")
        case "minLength": keywords.strings.length.minimum = try keyword.count()
        case "maxLength": keywords.strings.length.maximum = try keyword.count()
        case "pattern": keywords.strings.pattern = try pattern(keyword.text(), at: keyword.owner)
        default:
            if try read(keyword, into: &keywords.general) { return }
            if try read(keyword, into: &keywords.numbers) { return }
            if try read(keyword, into: &keywords.arrays) { return }
            if try read(keyword, into: &keywords.objects) { return }
            throw keyword.owner.refusal(
                "the keyword '\(keyword.name)' is not supported; correct it, remove it, or prefix it with x-"
            )
        }
    }

    private mutating func read(
        _ keyword: SchemaKeyword, into general: inout SchemaNode.General
    ) throws(QueryError) -> Bool {
        switch keyword.name {
        case "type": general.kinds = try keyword.kinds()
        case "enum", "const":
            let values = keyword.name == "enum" ? try keyword.elements() : [keyword.value]
            general.choices.append((values, Set(values)))
        case "allOf": general.allOf = try subschemas(keyword)
        case "anyOf": general.anyOf = try subschemas(keyword)
        case "oneOf": general.oneOf = try subschemas(keyword)
        case "not": general.not = try subschema(keyword)
        case "if": general.condition = try subschema(keyword)
        case "then": general.then = try subschema(keyword)
        case "else": general.otherwise = try subschema(keyword)
        case "$ref", "$dynamicRef":
            general.references.append(
                linker.addReference(
                    try keyword.text(), at: keyword.owner, isDynamic: keyword.name != "$ref"))
        default: return false
        }
        return true
    }

    private func read(
        _ keyword: SchemaKeyword, into numbers: inout SchemaNode.Numbers
    ) throws(QueryError) -> Bool {
        switch keyword.name {
        case "minimum": numbers.minimum = try keyword.number()
        case "maximum": numbers.maximum = try keyword.number()
        case "exclusiveMinimum": numbers.exclusiveMinimum = try keyword.number()
        case "exclusiveMaximum": numbers.exclusiveMaximum = try keyword.number()
        case "multipleOf":
            guard try keyword.number().isDivisor else {
                throw keyword.mustBe("a positive number of at most 19 significant digits")
            }
            numbers.multipleOf = try keyword.number()
        default: return false
        }
        return true
    }

    private mutating func read(
        _ keyword: SchemaKeyword, into arrays: inout SchemaNode.Arrays
    ) throws(QueryError) -> Bool {
        switch keyword.name {
        case "minItems": arrays.length.minimum = try keyword.count()
        case "maxItems": arrays.length.maximum = try keyword.count()
        case "uniqueItems": arrays.isUnique = try keyword.flag()
        case "prefixItems": arrays.prefix = try subschemas(keyword)
        case "items" where keyword.value.kind == .array:
            throw keyword.mustBe("one schema (use prefixItems for a tuple)")
        case "items": arrays.items = try subschema(keyword)
        case "contains": arrays.contains = try subschema(keyword)
        case "minContains": arrays.containsCount.minimum = try keyword.count()
        case "maxContains": arrays.containsCount.maximum = try keyword.count()
        case "unevaluatedItems": arrays.unevaluated = try subschema(keyword)
        default: return false
        }
        return true
    }

    private mutating func read(
        _ keyword: SchemaKeyword, into objects: inout SchemaNode.Objects
    ) throws(QueryError) -> Bool {
        switch keyword.name {
        case "minProperties": objects.size.minimum = try keyword.count()
        case "maxProperties": objects.size.maximum = try keyword.count()
        case "required": objects.required = try keyword.texts()
        case "dependentRequired":
            for member in try keyword.members() {
                let list = SchemaKeyword(
                    name: String(decoding: member.name, as: UTF8.self), value: member.value,
                    owner: keyword.location)
                objects.dependentRequired.append((member.name, try list.texts()))
            }
        case "dependentSchemas": objects.dependentSchemas = try namedSubschemas(keyword)
        case "properties":
            for (name, id) in try namedSubschemas(keyword) { objects.properties[name] = id }
        case "patternProperties":
            for (name, id) in try namedSubschemas(keyword) {
                let text = String(decoding: name, as: UTF8.self)
                objects.patterns.append((try pattern(text, at: keyword.location), id))
            }
        case "additionalProperties": objects.additional = try subschema(keyword)
        case "propertyNames": objects.names = try subschema(keyword)
        case "unevaluatedProperties": objects.unevaluated = try subschema(keyword)
        default: return false
        }
        return true
    }

    private mutating func subschema(_ keyword: SchemaKeyword) throws(QueryError) -> ID {
        try subschema(keyword.value, at: keyword.location)
    }

    private mutating func subschemas(_ keyword: SchemaKeyword) throws(QueryError) -> [ID] {
        var ids: [ID] = []
        for (index, value) in try keyword.elements().enumerated() {
            ids.append(try subschema(value, at: keyword.location.appending("\(index)".utf8)))
        }
        guard !ids.isEmpty else { throw keyword.owner.refusal("\(keyword.name) must not be empty") }
        return ids
    }

    private mutating func namedSubschemas(
        _ keyword: SchemaKeyword
    ) throws(QueryError) -> [(name: SchemaValue.Text, schema: ID)] {
        try keyword.members().map { member throws(QueryError) in
            (member.name, try subschema(member.value, at: keyword.location.appending(member.name)))
        }
    }

    private mutating func pattern(
        _ text: String, at location: Location
    ) throws(QueryError) -> SchemaPattern {
        if let known = patterns[Array(text.utf8)] { return known }
        let pattern: SchemaPattern
        do { pattern = try SchemaPattern(text) } catch { throw location.refusal(error.description) }
        patternMemory += pattern.memory
        guard patternMemory <= Self.patternMemoryMax else {
            throw QueryError("the schema has too many different patterns")
        }
        patterns[Array(text.utf8)] = pattern
        return pattern
    }
}
