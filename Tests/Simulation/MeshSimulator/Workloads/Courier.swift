// SPDX-License-Identifier: Apache-2.0

internal import MeshBundle
internal import MeshCore
internal import MeshRuntime
internal import MeshStore

/// What happens to a bundle between its export and one import.
package enum BundleDamage: String, Sendable {
    case truncated, altered
}

/// Exports bundles, keeps them by name, and imports them at any later time.
final class Courier {
    private let scheduler: Scheduler
    private let log: RunLog
    private let servers: Servers
    /// Each piece holds one part, so that faults and links can act between two.
    private var files: [String: [[UInt8]]] = [:]

    init(scheduler: Scheduler, log: RunLog, servers: Servers) {
        self.scheduler = scheduler
        self.log = log
        self.servers = servers
    }

    func export(_ file: String, from node: SimulatedNode, to site: String, isNewServer: Bool) {
        run(at: node) { [self] store in
            let addressee = try BundleAddressee(
                site: site == "centre" ? nil : site, isNewServer: isNewServer, in: store.reader)
            var pieces: [[UInt8]] = []
            var exporter = try BundleExporter(from: store.reader, to: addressee) {
                pieces.append($0)
            }
            try exporter.writeRecords()
            try exporter.finish(manifests: [])
            files[file] = pieces
        }
    }

    func load(_ file: String, at node: SimulatedNode, damage: BundleDamage?) {
        guard var pieces = files[file], let server = node.server else { return }
        let index: Int = scheduler.draw(below: pieces.count)
        let offset: Int = scheduler.draw(below: pieces[index].count)
        switch damage {
        case .truncated: pieces = Array(pieces[..<index]) + [Array(pieces[index][..<offset])]
        case .altered: pieces[index][offset] ^= 1
        case nil: break
        }
        feed(
            pieces[...], to: server.runtime.makeBundleImporter(), at: node, isDamaged: damage != nil
        )
    }

    private func feed(
        _ pieces: ArraySlice<[UInt8]>, to importer: BundleImporter, at node: SimulatedNode,
        isDamaged: Bool
    ) {
        let process: Int = node.process
        run(at: node, isDamaged: isDamaged) { [self] _ in
            guard let piece = pieces.first else {
                try importer.finish()
                if isDamaged { log.fail("\(node.name) accepts a damaged bundle") }
                log.debug("\(node.name) imported \(importer.records) records \(importer.problems)")
                if !importer.problems.isEmpty { return log.mark(.bundleIncomplete) }
                return log.mark(importer.records > 0 ? .bundleStored : .bundleKnown)
            }
            var importer: BundleImporter = importer
            _ = try importer.read(piece)
            scheduler.schedule(after: .milliseconds(2)) {
                guard node.process == process else { return }
                self.feed(pieces.dropFirst(), to: importer, at: node, isDamaged: isDamaged)
            }
        }
    }

    private func run(
        at node: SimulatedNode, isDamaged: Bool = false, _ work: @escaping (Store) throws -> Void
    ) {
        servers.whenDiskResponds(at: node) { [self] in
            guard let store = node.store, !node.isPaused else { return }
            do { try work(store) } catch let error as BundleError {
                log.debug("\(node.name): \(error)")
                switch error {
                case .newerRoot(let root): servers.directories.adopt(root, at: node)
                case .noKey, .refused: log.mark(.bundleRefused)
                case _ where isDamaged: log.mark(.bundleDamaged)
                default: log.fail("\(node.name) rejects an intact bundle: \(error)")
                }
            } catch {
                if !node.mayFailOperation(with: error) {
                    log.fail("\(node.name) fails on a bundle: \(error)")
                }
            }
            servers.settle(store, at: node)
        }
    }
}
