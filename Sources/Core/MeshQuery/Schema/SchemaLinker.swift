// SPDX-License-Identifier: Apache-2.0

/// Collects the identifiers, anchors and references of a document, and resolves the references.
struct SchemaLinker {
    typealias ID = SchemaNode.ID

    struct Location {
        /// A JSON Pointer from the document's root.
        var pointer: [UInt8] = []
        var base = SchemaURI.document
        var resource: ID = 0

        func appending(_ token: some Sequence<UInt8>) -> Location {
            var next = self
            next.pointer.append(UInt8(ascii: "/"))
            for byte in token {
                switch byte {
                case UInt8(ascii: "~"): next.pointer += "~0".utf8
                case UInt8(ascii: "/"): next.pointer += "~1".utf8
                default: next.pointer.append(byte)
                }
            }
            return next
        }

        func refusal(_ reason: String) -> QueryError {
            let path = String(decoding: pointer, as: UTF8.self)
            return QueryError(path.isEmpty ? reason : "at \(path): \(reason)")
        }
    }

    private struct Anchor: Hashable {
        let resource: ID
        let name: [UInt8]
    }

    /// Each subschema keeps its pointer and base, so these limits bound the memory for compiling.
    private static let pointerBytesMax = 2048
    private static let identifierBytesMax = 1024

    /// Indexed by subschema id.
    private(set) var locations: [Location] = []
    private var byPointer: [[UInt8]: ID] = [:]
    private var resources: [SchemaURI: ID] = [.document: 0]
    private var anchors: [Anchor: ID] = [:]
    private var dynamicAnchors: [[UInt8]: [ID: ID]] = [:]
    private var references: [(text: String, isDynamic: Bool, location: Location)] = []

    /// Numbers a subschema. With an identifier it starts a new resource, which updates `location`.
    mutating func addSubschema(
        at location: inout Location, identifier: String?
    ) throws(QueryError) -> ID {
        let id = locations.count
        guard location.pointer.count <= Self.pointerBytesMax else {
            throw QueryError("the path to a subschema exceeds \(Self.pointerBytesMax) bytes")
        }
        if let identifier {
            guard identifier.utf8.count <= Self.identifierBytesMax else {
                throw location.refusal("$id can have at most \(Self.identifierBytesMax) bytes")
            }
            let (uri, fragment) = location.base.resolving(identifier)
            if !fragment.isEmpty {
                // Up to draft 7, this is how an anchor is written.
                anchors[Anchor(resource: location.resource, name: fragment)] = id
            }
            if fragment.isEmpty || uri != location.base {
                guard resources.updateValue(id, forKey: uri) ?? id == id else {
                    throw location.refusal("$id '\(identifier)' is used twice")
                }
                (location.base, location.resource) = (uri, id)
            }
        }
        locations.append(location)
        byPointer[location.pointer] = id
        return id
    }

    mutating func addAnchor(_ name: String, to id: ID, isDynamic: Bool) throws(QueryError) {
        let anchor = Anchor(resource: locations[id].resource, name: Array(name.utf8))
        guard anchors.updateValue(id, forKey: anchor) ?? id == id else {
            throw locations[id].refusal("the anchor '\(name)' is used twice")
        }
        if isDynamic { dynamicAnchors[anchor.name, default: [:]][anchor.resource] = id }
    }

    /// - Returns: the reference's index in the result of `resolve()`.
    mutating func addReference(_ text: String, at location: Location, isDynamic: Bool) -> Int {
        references.append((text, isDynamic, location))
        return references.count - 1
    }

    func resolve() throws(QueryError) -> [SchemaGraph.Reference] {
        var resolved: [SchemaGraph.Reference] = []
        for (text, isDynamic, location) in references {
            let (uri, fragment) = location.base.resolving(text)
            guard let resource = resources[uri] else {
                throw location.refusal(
                    "'\(text)' refers to another document; copy that schema into $defs")
            }
            let target =
                fragment.isEmpty || fragment.first == UInt8(ascii: "/")
                ? byPointer[locations[resource].pointer + fragment]
                : anchors[Anchor(resource: resource, name: fragment)]
            guard let target else { throw location.refusal("'\(text)' refers to no subschema") }
            var reference = SchemaGraph.Reference(target: target)
            if isDynamic, let overrides = dynamicAnchors[fragment], overrides[resource] == target {
                reference.overrides = overrides
            }
            resolved.append(reference)
        }
        return resolved
    }
}
