// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshIndex
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Turns the failure of a query into an error that tells the user what to do.
struct QueryErrors {
    let store: StoreReader
    let index: FieldIndex
    /// Whether the client may read only some keys. A message then neither counts nor samples any.
    var isConfined: Bool = false

    func explain(_ error: any Error) -> MeshError {
        switch error {
        case let refusal as QueryError: MeshError(.badSelector, refusal.description)
        case let refusal as SQLSandboxError: MeshError(.badSelector, refusal.reason)
        case let missing as Query.Missing: MeshError(.needsIndex, advice(on: missing))
        case is ScanExpired:
            MeshError(
                .preconditionFailed,
                "the scan token was used, has expired or is from another server; start again with scan=true"
            )
        case is SQLQueueFull: MeshError(.busy, "too many SQL statements are waiting; try again")
        case is CancellationError:
            MeshError(.busy, "the query was cancelled, because its client had gone")
        case is QueryQueueTimeout: MeshError(.busy, "too many slow queries are waiting; try again")
        case let building as IndexIncomplete where isConfined:
            MeshError(
                .indexIncomplete, "the index of \(building.namespace) is being built; try again")
        case let building as IndexIncomplete:
            MeshError(
                .indexIncomplete,
                "the index of \(building.namespace) is being built (\(building.count) records so far); try again"
            )
        default: MeshError(error)
        }
    }

    /// Suggests a command that adds the missing fields and keeps the existing ones.
    private func advice(on missing: Query.Missing) -> String {
        let name = missing.namespace
        let lacking = missing.fields.map { "'\($0)'" }
        let noun: String = lacking.count == 1 ? "field" : "fields"
        let cause =
            lacking.isEmpty
            ? "\(name) has no full-text index"
            : "\(name) has no index on the \(noun) \(lacking.joined(separator: ", ")); check the spelling, or add one"
        if isConfined { return cause }
        let known =
            store.attempt("read an index definition") { try index.definition(of: name) } ?? nil
        let samples = store.attempt("sample records") { try self.samples(of: name) } ?? []
        let advised = IndexAdvice.definition(adding: missing, to: known, samples: samples)
        return "\(cause) (on a central server: \(IndexAdvice.command(advised, of: name)))"
    }

    private func samples(of namespace: String) throws -> [[UInt8]] {
        var samples: [[UInt8]] = []
        for scope in try store.scopes() where scope.namespace == namespace {
            let count = IndexAdvice.sampleSize - samples.count
            guard count > 0 else { break }
            samples += try store.list(scope, prefix: [], after: nil, limit: count)
                .compactMap { $0.value?.record.body }
        }
        return samples
    }
}
