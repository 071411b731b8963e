// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshQuery

/// Counts the existing records, at all sites, that a schema would reject.
struct SchemaTrial {
    private var recordCount: Int = 0
    private(set) var rejectedCount: Int = 0

    var summary: String { "\(rejectedCount) of \(recordCount) records would be rejected" }

    /// - Parameter report: receives the scope, the key and the reason of each rejection.
    init(
        _ schema: ValueSchema, of namespace: String, at client: NodeClient, report: (String) -> Void
    ) async throws {
        for scope in try await NamespaceScopes.all(of: namespace, client).scopes {
            try await client.forEachPage(of: namespace, prefix: "", site: scope.siteName) { page in
                for record in page where !record.deleted {
                    recordCount += 1
                    guard let why = Self.violation(schema, record) else { continue }
                    rejectedCount += 1
                    report("\(scope) \(record.key): \(why)")
                }
            }
        }
    }

    /// Existing records that fail suggest that the clients' next writes will fail too.
    static func risks(of schema: ValueSchema, in namespace: String, at client: NodeClient)
        async throws -> [String]
    {
        var example: String?
        let trial = try await SchemaTrial(schema, of: namespace, at: client) {
            example = example ?? $0
        }
        return example.map { ["\(trial.summary), such as \($0)"] } ?? []
    }

    private static func violation(_ schema: ValueSchema, _ record: RecordView) -> String? {
        guard ValueSchema.isJSON(record.contentType), let text = record.text
        else { return "the value is \(record.contentType), not JSON" }
        do throws(ValueSchema.Violation) { try schema.check(Array(text.utf8)) } catch {
            return error.description
        }
        return nil
    }
}
