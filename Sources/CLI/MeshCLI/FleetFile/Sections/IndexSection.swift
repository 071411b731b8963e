// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshQuery

/// The indexes. A field that the file omits stays indexed until its removal is confirmed.
struct IndexSection: FleetSection {
    private let client: NodeClient
    private let prunes: Bool
    private let indexes: [String: IndexDefinition]

    init?(observing mesh: ManagedMesh) async throws {
        guard let client = mesh.client else { return nil }
        self.client = client
        prunes = mesh.prunes
        indexes = try await client.indexDefinitions()
    }

    func export(into file: inout FleetFile) {
        for (name, index) in indexes { file.namespaces[name]?.index = index }
    }

    func steps(toward file: FleetFile) throws -> [FleetStep] {
        try file.namespaces.sortedByKey.flatMap { name, namespace -> [FleetStep] in
            switch (indexes[name], namespace.index) {
            case (nil, nil): []
            case (nil, let new?): [step(.add, name, detail: Self.summary(new), defining: new)]
            case (let old?, let new?): try steps(name, from: old, to: new, line: namespace.line)
            case (let old?, nil):
                [
                    FleetStep(
                        .remove, ["index \(name): \(Self.summary(old))"], names: ["index \(name)"]
                    ) {
                        try await client.removeIndex(of: name)
                    }
                ]
            }
        }
    }

    private func steps(
        _ name: String, from old: IndexDefinition, to new: IndexDefinition, line: Int
    )
        throws -> [FleetStep]
    {
        let surplus: IndexDefinition = old.subtracting(new)
        let kept: IndexDefinition = old.subtracting(surplus)
        var steps: [FleetStep] = []
        if kept != new {
            let next: IndexDefinition = prunes ? new : new.appending(surplus)
            guard next.fields.count <= IndexDefinition.fieldsMax,
                next.texts.count <= IndexDefinition.textsMax
            else {
                throw FleetFileError(
                    "the index of '\(name)' has no room for its old and new fields; confirm the plan by its ID, or add --prune",
                    line: line)
            }
            let detail: String = "\(Self.summary(new)) (was \(Self.summary(old)))"
            steps.append(step(.change, name, detail: detail, defining: next))
        }
        if let lost = surplus.fieldList {
            steps.append(step(.remove, name, detail: lost, defining: new))
        }
        return steps
    }

    private func step(
        _ action: FleetStep.Action, _ name: String, detail: String,
        defining index: IndexDefinition
    ) -> FleetStep {
        FleetStep(action, ["index \(name): \(detail)"]) {
            _ = try await client.defineIndex(index.view(of: name))
        }
    }

    private static func summary(_ index: IndexDefinition) -> String {
        let parts: [String?] = [
            index.fieldList ?? "no fields", index.tokenizer == .trigrams ? "trigrams" : nil,
            index.locale.map { "locale \($0)" },
        ]
        return parts.compactMap { $0 }.joined(separator: "; ")
    }
}
