// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshQuery

extension IndexDefinition {
    init(_ view: IndexView) {
        self.init(
            fields: view.fields.compactMap { .init($0) },
            texts: view.text.compactMap { FieldPath($0) },
            tokenizer: .init(rawValue: view.parts) ?? .words, locale: view.locale)
    }

    func view(of namespace: String) -> IndexView {
        var view = IndexView(
            namespace: namespace, fields: fields.map(\.description), text: texts.map(\.description),
            parts: tokenizer.rawValue)
        view.locale = locale
        return view
    }

    /// Leaves out the paths that `other` indexes in the same way, whatever their types.
    func subtracting(_ other: IndexDefinition) -> IndexDefinition {
        IndexDefinition(
            fields: fields.filter { !other.declares($0.path) },
            texts: texts.filter { !other.texts.contains($0) }, tokenizer: tokenizer, locale: locale)
    }

    /// The result may exceed the limits of a definition.
    func appending(_ other: IndexDefinition) -> IndexDefinition {
        IndexDefinition(
            fields: fields + other.fields, texts: texts + other.texts, tokenizer: tokenizer,
            locale: locale)
    }

    /// Such as `price:number, name (full text)`; nil if it indexes nothing.
    var fieldList: String? {
        let names: [String] = fields.map(\.description) + texts.map { "\($0) (full text)" }
        return names.isEmpty ? nil : names.joined(separator: ", ")
    }
}

extension NodeClient {
    /// The indexes, by namespace.
    func indexDefinitions() async throws -> [String: IndexDefinition] {
        try await indexes().indexes.reduce(into: [:]) { $0[$1.namespace] = IndexDefinition($1) }
    }
}
