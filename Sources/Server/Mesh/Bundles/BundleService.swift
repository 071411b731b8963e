// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Logging
package import MeshAPI
internal import MeshBundle
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Exports and imports bundles: files that carry what another site lacks. It blocks on the disk.
package struct BundleService: Sendable {
    package typealias Output = @Sendable ([UInt8]) async throws -> Void

    let store: StoreReader
    let runtime: NodeRuntime
    let content: ContentService
    let logger: Logger
    let clock: any NodeClock

    /// Checks the request, and returns the function that writes the bundle.
    package func export(to site: String?, groups: [String], isNewServer: Bool) throws
        -> @Sendable (@escaping Output) async throws -> Void
    {
        let addressee: BundleAddressee
        do {
            addressee = try BundleAddressee(
                site: site, groups: groups, isNewServer: isNewServer, in: store)
        } catch let error as BundleError { throw MeshError(.bundleRefused, "\(error)") }
        return { output in
            do {
                var exporter = try BundleExporter(from: store, to: addressee) {
                    try Self.send($0, to: output)
                }
                try exporter.writeRecords()
                let releases = ReleaseExport(content: content, addressee: addressee)
                let manifests: Set<Digest> = try await releases.write(to: &exporter)
                try exporter.finish(manifests: manifests)
            } catch {
                logger.log(.bundleFailed, "The export of a bundle failed", error: error)
                throw error
            }
        }
    }

    /// Blocks, because a snapshot cannot outlive its call. An open snapshot keeps the write-ahead
    /// log from being reset, so a receiver may not stall for long.
    private static func send(_ bytes: [UInt8], to output: @escaping Output) throws {
        let failure = Mutex<(any Error)?>(nil)
        let done = DispatchSemaphore(value: 0)
        let finish: @Sendable ((any Error)?) -> Void = { error in
            failure.withLock { $0 = error }
            done.signal()
        }
        Task {
            do {
                try await output(bytes)
                finish(nil)
            } catch { finish(error) }
        }
        guard done.wait(timeout: .now() + .seconds(60)) == .success else {
            throw MeshError(.busy, "the receiver has read nothing for a minute")
        }
        if let error = failure.withLock({ $0 }) { throw error }
    }

    /// - Parameter read: returns the next bytes of the bundle, and nil at its end.
    package func load(_ read: () async throws -> [UInt8]?) async throws -> BundleImportView {
        var importer: BundleImporter = runtime.makeBundleImporter()
        var releases = ReleaseImport(content: content)
        var view = BundleImportView()
        do {
            while let bytes = try await read() {
                let parts: [BundlePart] = try importer.read(bytes)
                if let writer = importer.sender { releases.sender = writer.ticket.fullName }
                for part in parts { try await releases.apply(part) }
            }
            try importer.finish()
            try await releases.finish()
        } catch BundleError.newerRoot(let root) {
            view.root = Hex.encode(root.bundle)
            return view
        } catch let error as BundleError {
            logger.log(.bundleFailed, "The import of a bundle failed", error: error)
            try await releases.finish()
            // Anybody may have altered the file, so its writer is not blamed.
            if case .corrupt = error { content.queue.rejections.record("\(error)", from: "admin") }
            let count: Int = importer.records + importer.systemRecords
            let kept: String =
                count == 0
                ? "no record was stored" : "the \(count) verified records before that were stored"
            throw MeshError(.bundleRefused, "\(error); \(kept)")
        } catch {
            // An open upload would hide the release's download, and keep its files from pruning.
            try await releases.finish()
            throw error
        }
        if let scope = importer.forgedScope {
            let cause: String = "a commit in \(scope) has a wrong signature or Merkle proof"
            content.queue.rejections.record(cause, from: releases.sender)
        }
        if importer.endsFirstFill { try await clock.waitBriefly { store.firstFill.isOver } }
        view.writer = importer.sender?.ticket.fullName
        view.records = importer.records
        view.systemRecords = importer.systemRecords
        view.releases = releases.completed
        view.problems = try importer.problems + releases.problems + remainingWaits()
        return view
    }

    private func remainingWaits() throws -> [String] {
        if store.identity.certificate.ticket.isCentral { return [] }
        guard store.firstFill.isOver else {
            return [
                "this server is not ready, because the bundle does not prove that it has all records of its site and groups; export a bundle here, import it at the centre, and export again there"
            ]
        }
        let counters: [Scope] = try store.rights.counterScopes(of: store.site)
        guard counters.contains(where: store.rights.directory.isCatchingUp) else { return [] }
        return [
            "this server cannot sell with a floor, because a bundle cannot show that no earlier sale is missing; if the site has never sold, or all its sales have come back, run 'meshctl rights resume' on each of its servers"
        ]
    }
}

extension NodeClock {
    /// Gives a background pass up to ten seconds. The caller finds out whether that was enough.
    func waitBriefly(until isDone: () async throws -> Bool) async throws {
        let deadline: Duration = uptime + .seconds(10)
        while uptime < deadline, try await !isDone() { try await sleep(for: .milliseconds(50)) }
    }
}
