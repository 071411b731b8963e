// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBackup
import MeshClient
import MeshCore
import MeshIdentity
import MeshStore
import MeshTrust

struct BackupSummary: CustomStringConvertible {
    let manifest: BackupManifest
    let byteCount: Int

    var description: String {
        "\(manifest.label), \(Console.size(byteCount))" + (manifest.content ? " with content" : "")
    }
}

extension BackupManifest {
    var label: String { "\(server) of mesh '\(mesh)' as of \(Console.date(createdMs)) UTC" }
}

/// Verifies a backup archive while it is streamed, and reads its manifest (the first entry).
struct BackupVerifier {
    private let name: String
    private let mesh: MeshID?
    private var decoder = ArchiveDecoder()
    private var entryCount = 0
    private var byteCount = 0
    private var manifest: [UInt8] = []
    /// What has arrived of the root document, while that is the current entry.
    private var partialRoot: (bytes: [UInt8], size: Int)?
    /// The root document, once all of it has passed.
    private(set) var root: RootDocument?
    /// The required files not seen yet, for both SQLite and PostgreSQL (`hasTables`) backups.
    private var unseen: Set<String> = requiredFiles(hasTables: true).union(
        requiredFiles(hasTables: false))

    /// - Parameters:
    ///   - name: the subject of error messages.
    ///   - mesh: the only mesh to accept.
    init(name: String, mesh: MeshID? = nil) { (self.name, self.mesh) = (name, mesh) }

    /// Returns the events of all entries after the manifest.
    @discardableResult
    mutating func consume(_ bytes: [UInt8]) throws -> [ArchiveDecoder.Event] {
        byteCount += bytes.count
        let events: [ArchiveDecoder.Event]
        do { events = try decoder.decode(bytes) } catch { throw failure(error) }
        var rest: [ArchiveDecoder.Event] = []
        for event in events {
            switch event {
            case .entry(let entry):
                entryCount += 1
                unseen.remove(entry.path)
                let isRoot: Bool = entry.path == "root" && entry.size <= RootDocument.chainBytesMax
                partialRoot = isRoot ? ([], entry.size) : nil
            case .content(let bytes) where entryCount == 1:
                manifest += bytes
                guard manifest.count <= BackupManifest.byteCountMax else {
                    throw failure(.corrupt("its manifest is too large"))
                }
            case .content(let bytes): try collectRoot(bytes)
            }
            if entryCount > 1 { rest.append(event) }
        }
        return rest
    }

    func finish() throws -> BackupSummary {
        do { try decoder.finish() } catch { throw failure(error) }
        let manifest: BackupManifest = try decodedManifest()
        if let path = Self.requiredFiles(hasTables: manifest.hasTables).intersection(unseen).min() {
            throw failure(.corrupt("it lacks the file \(path)"))
        }
        guard mesh == nil || root != nil else { throw failure(.corrupt("its root is malformed")) }
        return BackupSummary(manifest: manifest, byteCount: byteCount)
    }

    /// Refuses another mesh at once, so that a pipe never gets the whole archive.
    private mutating func collectRoot(_ bytes: some Collection<UInt8>) throws {
        partialRoot?.bytes.append(contentsOf: bytes)
        guard let whole = partialRoot, whole.bytes.count == whole.size else { return }
        root = try? RootDocument(decoding: whole.bytes)
        if let mesh, let root, root.meshID != mesh {
            throw Failure("\(name) is from another mesh ('\(root.name)') than its keys")
        }
    }

    func decodedManifest() throws -> BackupManifest {
        struct Version: Decodable { let format: Int }
        let json = Data(manifest)
        if let version = try? MeshJSON.decode(Version.self, from: json),
            version.format > BackupManifest.currentFormat
        {
            throw failure(.newerFormat)
        }
        guard let manifest = try? MeshJSON.decode(BackupManifest.self, from: json) else {
            throw failure(.corrupt("its manifest is malformed"))
        }
        return manifest
    }

    private static func requiredFiles(hasTables: Bool) -> Set<String> {
        let records: [String] =
            hasTables ? [RemoteStoreFiles.numberName, TablePart.fileName(1)] : ["mesh.sqlite"]
        return Set(["certificate", "root", "node.key"] + records)
    }

    func failure(_ error: BackupError) -> Failure { Failure("\(name) \(error)") }
}
