// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Notices typed columns whose field no value has, which usually means that it is misspelt.
package struct UnseenFields: Sendable {
    private var columns: [TypedColumn]
    private var valueCount: Int = 0

    package init(of columns: [TypedColumn]) { self.columns = columns.filter { !$0.isOptional } }

    package var isEmpty: Bool { columns.isEmpty }

    package var warning: String? {
        guard valueCount > 0, !isEmpty else { return nil }
        let fields: String = columns.map { "'\($0.path)' of the column '\($0.name)'" }
            .joined(separator: ", or ")
        return "no value (\(valueCount) examined) has the field \(fields); "
            + "correct 'field', or set 'optional: true'"
    }

    package mutating func observe(_ event: FeedEvent) {
        guard !isEmpty, event.type == .change, event.deleted != true, event.isJSON,
            let json = event.text
        else { return }
        observe(json: json)
    }

    package mutating func observe(json: String) {
        let object: JSONObject? = try? JSONObject(Array(json.utf8))
        columns.removeAll { $0.hasField(in: object) }
        valueCount += 1
    }
}

extension FeedFilter {
    /// Requests the records that a sink would receive from one of its namespaces.
    package func currentRecords(of namespace: String) -> FeedRequest {
        FeedRequest(
            namespaces: [namespace], sites: sites.isEmpty ? nil : sites, prefix: prefix,
            follow: false)
    }
}
