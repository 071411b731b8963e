// SPDX-License-Identifier: Apache-2.0

internal import CYAML

/// Builds documents from the events of libyaml.
package struct YAMLReader {
    // The limits apply as if every alias were written out.
    private static let depthMax: Int = 1000
    private static let nodesMax: Int = 1 << 20
    private static let bytesMax: Int = 16 << 20

    private struct Tree {
        let node: YAMLNode
        let height: Int
        let nodeCount: Int
    }

    private let parser: UnsafeMutablePointer<yaml_parser_t>
    private let text: String
    private var anchors: [String: Tree] = [:]
    private var nodeCount: Int = 0
    private var byteCount: Int = 0

    package static func documents(in text: String) throws(YAMLError) -> [YAMLNode] {
        // The parser keeps pointers to itself and to its input.
        let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
        let input = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: text.utf8.count + 1)
        defer {
            parser.deallocate()
            input.deallocate()
        }
        var reader = YAMLReader(parser: parser, text: text)
        guard yaml_parser_initialize(parser) == 1 else { throw reader.failure }
        defer { yaml_parser_delete(parser) }
        let count: Int = input.initialize(fromContentsOf: text.utf8)
        yaml_parser_set_input_string(parser, input.baseAddress, count)
        var documents: [YAMLNode] = []
        while parser.pointee.state != YAML_PARSE_END_STATE {
            if let tree = try reader.next(depth: 0) { documents.append(tree.node) }
        }
        return documents
    }

    /// Returns nil at the end of a collection, and at each boundary of a document or the stream.
    private mutating func next(depth: Int) throws(YAMLError) -> Tree? {
        var event = yaml_event_t()
        guard yaml_parser_parse(parser, &event) == 1 else { throw failure }
        defer { yaml_event_delete(&event) }
        let line: Int = event.start_mark.line + 1
        let anchor: UnsafeMutablePointer<UInt8>?
        switch event.type {
        case YAML_ALIAS_EVENT:
            guard let tree = anchors[String(cString: event.data.alias.anchor)] else {
                throw YAMLError(kind: .syntax, line: line, reason: "found undefined alias")
            }
            try admit(
                tree.nodeCount, bytes: tree.node.byteCount, depth: depth + tree.height, line: line)
            return tree
        case YAML_SCALAR_EVENT: anchor = event.data.scalar.anchor
        case YAML_SEQUENCE_START_EVENT: anchor = event.data.sequence_start.anchor
        case YAML_MAPPING_START_EVENT: anchor = event.data.mapping_start.anchor
        default: return nil
        }
        let countBefore: Int = nodeCount
        let bytesBefore: Int = byteCount
        let length: Int = event.type == YAML_SCALAR_EVENT ? event.data.scalar.length : 0
        try admit(1, bytes: length, depth: depth + 1, line: line)
        var (children, height): ([YAMLNode], Int) = ([], 1)
        while event.type != YAML_SCALAR_EVENT, let child = try next(depth: depth + 1) {
            children.append(child.node)
            height = max(height, child.height + 1)
        }
        let content: YAMLNode.Content =
            switch event.type {
            case YAML_SCALAR_EVENT: .scalar(Self.scalar(of: event))
            case YAML_SEQUENCE_START_EVENT: .sequence(children)
            default: .mapping(try Self.entries(of: children))
            }
        let node = YAMLNode(content: content, line: line, byteCount: byteCount - bytesBefore)
        let tree = Tree(node: node, height: height, nodeCount: nodeCount - countBefore)
        if let anchor { anchors[String(cString: anchor)] = tree }
        return tree
    }

    private mutating func admit(_ count: Int, bytes: Int, depth: Int, line: Int) throws(YAMLError) {
        nodeCount += count
        byteCount += bytes
        guard byteCount <= Self.bytesMax else {
            let reason = "the values exceed \(Self.bytesMax >> 20) MiB, counting those of aliases"
            throw YAMLError(kind: .limit, line: line, reason: reason)
        }
        guard depth <= Self.depthMax else {
            let reason = "values are nested more than \(Self.depthMax) deep"
            throw YAMLError(kind: .limit, line: line, reason: reason)
        }
        guard nodeCount <= Self.nodesMax else {
            let reason = "the file has more than \(Self.nodesMax) values, counting those of aliases"
            throw YAMLError(kind: .limit, line: line, reason: reason)
        }
    }

    private static func scalar(of event: yaml_event_t) -> YAMLNode.Scalar {
        let scalar = event.data.scalar
        let style: YAMLNode.Scalar.Style =
            switch scalar.style {
            case YAML_PLAIN_SCALAR_STYLE: .plain
            case YAML_SINGLE_QUOTED_SCALAR_STYLE, YAML_DOUBLE_QUOTED_SCALAR_STYLE: .quoted
            default: .block
            }
        let bytes = UnsafeBufferPointer(start: scalar.value, count: scalar.length)
        return YAMLNode.Scalar(
            string: String(decoding: bytes, as: UTF8.self), style: style,
            tag: scalar.tag.map { String(cString: $0) })
    }

    private static func entries(of nodes: [YAMLNode]) throws(YAMLError) -> [YAMLNode.Entry] {
        let entries: [YAMLNode.Entry] = stride(from: 1, to: nodes.count, by: 2)
            .map { (nodes[$0 - 1], nodes[$0]) }
        var lines: [String: Int] = [:]
        for (key, _) in entries {
            if let name = key.scalar?.string, let first = lines.updateValue(key.line, forKey: name)
            {
                throw YAMLError(
                    kind: .duplicateKey, line: first,
                    reason: "'\(name)' is set here and again below")
            }
        }
        return entries
    }

    private var failure: YAMLError {
        let state: yaml_parser_t = parser.pointee
        var reason: String = state.problem.map { String(cString: $0) } ?? "out of memory"
        if state.error == YAML_READER_ERROR {
            let before = String(decoding: text.utf8.prefix(state.problem_offset), as: UTF8.self)
            let line: Int = before.count(where: \.isNewline) + 1
            return YAMLError(kind: .encoding, line: line, reason: reason)
        }
        if let context = state.context {
            reason += " \(String(cString: context)) from line \(state.context_mark.line + 1)"
        }
        return YAMLError(kind: .syntax, line: state.problem_mark.line + 1, reason: reason)
    }
}
