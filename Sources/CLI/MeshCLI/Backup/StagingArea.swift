// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import Glibc
import MeshBackup
import MeshBasics
import MeshIdentity
import MeshSQLite
import MeshStore

/// A private directory in which a backup is unpacked and checked. It is removed afterwards, also
/// when the command is interrupted.
struct StagingArea {
    let path: String

    var database: String { DataDirectory(path).database }

    private var tables: String { DataDirectory(path).remoteStore.restoredTables }

    /// Runs `body` in a new directory under `$TMPDIR`, or `/var/tmp`, which is rarely in memory.
    static func withTemporary<T>(_ body: (StagingArea) async throws -> T) async throws -> T {
        let parent = ProcessInfo.processInfo.environment["TMPDIR"] ?? "/var/tmp"
        return try await with(path: "\(parent)/holdfast-restore-\(UUID())", body)
    }

    static func with<T>(path: String, _ body: (StagingArea) async throws -> T) async throws -> T {
        guard mkdir(path, 0o700) == 0 else { throw Failure.system("create", path) }
        let handlers = [SIGINT, SIGTERM, SIGHUP].compactMap { number in
            // A signal that is already ignored, as under nohup, stays ignored.
            signal(number, SIG_IGN) == nil ? (number, removing(path, on: number)) : nil
        }
        defer {
            FileManager.default.removeTemporary(path)
            for (number, source) in handlers {
                signal(number, SIG_DFL)
                source.cancel()
            }
        }
        return try await body(StagingArea(path: path))
    }

    private static func removing(_ path: String, on number: CInt) -> any DispatchSourceSignal {
        let source = DispatchSource.makeSignalSource(signal: number)
        source.setEventHandler {
            FileManager.default.removeTemporary(path)
            _exit(128 + number)
        }
        source.activate()
        return source
    }

    /// Unpacks and verifies an archive.
    ///
    /// - Parameter isComplete: whether to include content and make everything durable.
    func extract(_ input: BackupInput, isComplete: Bool) throws -> BackupSummary {
        var (file, directories) = (SystemFile?.none, [String]())
        let summary = try input.read(visit: { event in
            switch event {
            case .content(let bytes): try file?.write(Array(bytes))
            case .entry(let entry):
                if isComplete { try file?.synchronize() }
                file = isComplete || !entry.isContent ? try create(entry) : nil
                if entry.kind == .directory { directories.append(entry.path) }
            }
        })
        if isComplete {
            try file?.synchronize()
            for directory in directories {
                try SystemFile.synchronize(directory: "\(path)/\(directory)")
            }
            if summary.manifest.hasTables { try SystemFile.synchronize(directory: tables) }
        }
        return summary
    }

    /// Copies a database made by `sqlite3`, verifies it, and gives its pages their checksums.
    ///
    /// - Parameter directory: holds the keys of the server whose database was copied.
    func adopt(_ input: BackupInput, keysIn directory: DataDirectory) throws
        -> DataDirectory.Identity
    {
        guard directory.isJoined else {
            throw Failure(
                "\(input.name) is a database without its server's keys, and \(directory.path) has none; put the other files of that server's data directory there first"
            )
        }
        let identity = try directory.identity()
        let isEncrypted = try directory.encryption() != .none
        try input.copy(to: database)
        do { try SQLiteRestore.adopt(database, as: identity, verifiesRecords: !isEncrypted) } catch
        {
            throw Failure("\(input.name) cannot be used: \(error)")
        }
        return identity
    }

    private func create(_ entry: ArchiveEntry) throws -> SystemFile? {
        let target = "\(path)/\(entry.path)"
        let isCreated: Bool
        switch entry.kind {
        case .file where TablePart.isFileName(entry.path):
            guard mkdir(tables, 0o700) == 0 || errno == EEXIST else {
                throw Failure.system("create", tables)
            }
            return try SystemFile(creating: "\(tables)/\(entry.path)", mode: 0o600)
        case .file:
            return try SystemFile(creating: target, mode: entry.isContent ? entry.mode : 0o600)
        case .directory: isCreated = mkdir(target, 0o700) == 0 && chmod(target, 0o755) == 0
        case .symbolicLink(let destination): isCreated = symlink(destination, target) == 0
        case .hardLink(let first): isCreated = link("\(path)/\(first)", target) == 0
        }
        guard isCreated else { throw Failure.system("create", target) }
        return nil
    }
}
