// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Previews, submits and tracks erasures: signed orders to destroy records on every server.
///
/// The methods read the database, so call them on the store's reader threads.
package struct ErasureService: Sendable {
    private static let listedMax = 1000

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let sources: FleetSources
    let shards: ShardService

    package func preview(_ selection: ErasureSelection) async throws -> ErasurePreview {
        guard store.fleetConfig.certificate.ticket.isCentral else {
            throw MeshError(.notGranted, "only a central server accepts erasures; connect to one")
        }
        var preview = try ErasureSearch(selection, in: writer).run(on: sources.clock)
        let holders = try await ErasureHolders(sources, shards: shards)
        for index in preview.scopes.indices {
            guard let scope = Scope(preview.scopes[index].scope) else { continue }
            preview.scopes[index].holders = holders.current(of: scope).count
        }
        return preview
    }

    /// Stores an erasure. The operator's signature authorises it; no server has the signing key.
    package func submit(_ bytes: [UInt8]) async throws -> (view: ErasureView, isNew: Bool) {
        let root = store.identity.root
        let erasure: Erasure
        do throws(TrustError) { erasure = try Erasure(decoding: bytes, root: root) } catch {
            throw MeshError(
                .erasureRefused, "the erasure is not signed by an operator of this mesh: \(error)")
        }
        guard erasure.isValid(under: root) else {
            throw MeshError(.erasureRefused, "the erasure is signed by a retired key")
        }
        // An erasure with a future time would also erase records that are not yet written.
        guard erasure.before <= sources.clock.wallMilliseconds else {
            throw MeshError(
                .erasureRefused, "the erasure's time is ahead of this server's; check both clocks")
        }
        _ = try ScopeResolver(store: store).applicationPolicy(of: erasure.scope.namespace)
        let home = Erasure.scope(for: erasure.scope)
        let isNew = try store.get(erasure.key, in: home) == nil
        if isNew {
            let write = Write(
                .put, erasure.key, contentType: Erasure.contentType, body: erasure.encoded)
            try await writer.write([write], in: home)
        }
        return (try await status(of: erasure.id), isNew)
    }

    package func soleSite(of scope: Scope) -> String? { scope.soleSite(appSite: store.defaultSite) }

    /// The site whose shard has to store an erasure. The document is not verified here.
    package func site(of document: [UInt8]) -> String? {
        (try? Erasure(verified: document)).flatMap { soleSite(of: $0.scope) }
    }

    package func list() async throws -> ErasuresView {
        let holders = try await ErasureHolders(sources, shards: shards)
        var views: [ErasureView] = []
        for erasures in Dictionary(grouping: store.permanentRecords.erasures, by: \.scope).values {
            let progress = try holders.progress(of: erasures)
            views += erasures.map { progress.view(of: $0, listsServers: false) }
        }
        return Self.listing(views)
    }

    /// The incomplete erasures, followed by the newest complete ones.
    package static func listing(_ views: [ErasureView]) -> ErasuresView {
        func rank(_ view: ErasureView) -> (Int, UInt64, String) {
            (view.isComplete ? 0 : 1, view.beforeMs, view.id)
        }
        let listed = views.sorted { rank($0) > rank($1) }.prefix(listedMax)
        return ErasuresView(erasures: Array(listed), total: views.count)
    }

    package func status(of id: String) async throws -> ErasureView {
        let all: [Erasure] = store.permanentRecords.erasures
        guard let erasure = all.first(where: { $0.id == id }) else {
            throw MeshError(.notFound, "no erasure has this ID (run: meshctl erasures)")
        }
        return try await ErasureHolders(sources, shards: shards).progress(
            of: all.filter { $0.scope == erasure.scope }
        )
        .view(of: erasure, listsServers: true)
    }
}

extension Scope {
    /// The site of a scope that only one shard of the centre holds; nil if all hold it.
    func soleSite(appSite: String) -> String? {
        siteName == appSite ? nil : siteName
    }
}
