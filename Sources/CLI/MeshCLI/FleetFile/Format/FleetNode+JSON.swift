// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery
import MeshYAML

extension FleetNode {
    /// Converts to JSON, keeping the order of members and every digit of a number.
    func json(depth: Int = 0) throws -> String {
        guard depth <= StrictJSON.depthMax else { throw error("values are nested too deeply") }
        if let scalar = yaml.scalar { return try json(of: scalar) }
        if yaml.sequence != nil {
            return "[\(try items().map { try $0.json(depth: depth + 1) }.joined(separator: ","))]"
        }
        let members: [String] = try entries().map {
            "\(Scalar.text($0.key).json):\(try $0.value.json(depth: depth + 1))"
        }
        return "{\(members.joined(separator: ","))}"
    }

    /// Refuses the words whose type depends on the version of YAML, such as `no` and `010`.
    private func json(of scalar: YAMLNode.Scalar) throws -> String {
        if yaml.isNull, !scalar.string.isEmpty { return "null" }
        let text: String = try text()
        guard scalar.tag == nil else { throw error("remove the tag, and put text in quotes") }
        guard scalar.style == .plain else { return Scalar.text(text).json }
        let word: String = text.lowercased()
        if word == "true" || word == "false" { return word }
        let isNumeric: Bool =
            text.contains(where: \.isNumber) && Double(text.filter { !"_, ".contains($0) }) != nil
        guard isNumeric || SettingsText.flagWords[word] != nil else {
            return Scalar.text(text).json
        }
        do { try StrictJSON.check(Array(text.utf8)) } catch {
            throw self.error("'\(text)' is ambiguous; write it as JSON would, with text in quotes")
        }
        return text
    }
}
