// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery

/// The parsers of queries, URL filters, page tokens, index definitions and statements.
///
/// The first line goes to each parser, and the rest is a record. What is accepted must parse to
/// the same value again once it is printed.
func fuzzQuery(_ bytes: [UInt8]) {
    let line = Array(bytes.prefix { $0 != 10 })
    let record = Array(bytes.dropFirst(line.count + 1))
    let text = String(decoding: line, as: UTF8.self)
    _ = try? NamedStatement(decoding: line)
    if let path = FieldPath(text) { precondition(FieldPath(path.description) == path) }
    if let token = try? PageToken(parsing: text) {
        precondition((try? PageToken(parsing: token.description)) != nil)
    }
    if let definition = try? IndexDefinition(decoding: line) { exercise(definition, record) }
    if let query = try? QueryReader.query(line, of: "n", at: "s") { exercise(query, record) }

    let parameters = line.split(separator: UInt8(ascii: "&")).map { part in
        let name = part.prefix { $0 != UInt8(ascii: "=") }
        let value = part.dropFirst(name.count + 1)
        return (String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self))
    }
    var query = Query("n", at: .all)
    if (try? QueryParameters.apply(parameters, to: &query, nil)) != nil { exercise(query, record) }
}

/// The advised index must cover its query.
private func exercise(_ query: Query, _ record: [UInt8]) {
    if let object = Projection.object(of: record, with: query.fields) {
        precondition((try? StrictJSON(object)) != nil)
    }
    guard let missing = Query.Missing("n", uses: query.uses, wantsText: true, in: nil) else {
        preconditionFailure("a search needs an index")
    }
    let advised = IndexAdvice.definition(adding: missing, to: nil, samples: [record])
    precondition(Query.Missing("n", uses: query.uses, wantsText: true, in: advised) == nil)
    _ = FieldStatistics(of: "n", advised).warnings(for: query.uses)
}

private func exercise(_ definition: IndexDefinition, _ record: [UInt8]) {
    for one in [definition, definition.baseline] {
        precondition((try? IndexDefinition(decoding: one.encoded)) == one)
    }
    let values = FieldExtractor(definition).extract(record).fields.map(\.value)
    let json = "[\(values.map(\.json).joined(separator: ","))]"
    precondition((try? StrictJSON.check(Array(json.utf8))) != nil)
    var csv: [UInt8] = []
    CSVWriter(escapesFormulas: true).append(values, to: &csv)
    precondition(csv.first != UInt8(ascii: "="))
}
