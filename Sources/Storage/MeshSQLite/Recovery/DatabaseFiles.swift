// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshStore

/// The files involved in rebuilding a corrupt database, and the crash-safe order in which they are
/// replaced. The *log* is SQLite's write-ahead log, and the `-ballast` file reserves disk space.
struct DatabaseFiles {
    /// Space for the new database's log and the report.
    private static let rebuildMargin = 4 << 20
    static let journalSuffix = "-recovery.json"

    let database: String
    let disk: any DatabaseDisk

    /// The new database while it is incomplete.
    var draft: String { database + "-rebuilding" }
    private var complete: String { database + "-rebuilt" }
    private var request: String { database + "-rebuild-request" }
    /// Exists while the log holds commits, so that a removed or emptied log is noticed.
    var walMarker: String { database + "-uncheckpointed" }
    /// The reports of recent rebuilds.
    var journal: String { database + Self.journalSuffix }
    private var quarantine: String { DataDirectory.folder(of: database) + "/corrupt.sqlite" }

    /// Whether a database was ever created here. The local state file is created next.
    var wasCreated: Bool { size(of: database) > 0 || disk.exists(database + "-notes") }

    var walSize: Int { size(of: database + "-wal") }
    var spaceForRebuild: Int { size(of: database) + walSize + Self.rebuildMargin }
    var hasSpaceForRebuild: Bool { freeSpace >= spaceForRebuild }

    var freeSpace: Int { disk.freeSpace(beside: database) }

    /// The corruption that the previous process found.
    var requestedRebuild: Corruption? {
        disk.contents(of: request).map {
            (try? JSONDecoder().decode(Corruption.self, from: $0))
                ?? Corruption(cause: "a rebuild was requested")
        }
    }

    func requestRebuild(_ corruption: Corruption) throws {
        try disk.write(Array(JSONEncoder().encode(corruption)), to: request)
    }

    func discardUnfinishedRebuild() throws {
        for suffix in ["", "-wal", "-shm", "-journal", "-ballast"] {
            try disk.remove(draft + suffix)
        }
    }

    /// Declares the draft complete. From here on, any start installs it.
    func commitDraft() throws {
        if disk.exists(quarantine) || disk.exists(quarantine + "-wal") {
            for suffix in ["", "-wal"] {
                try disk.remove(quarantine + ".1" + suffix)
                try disk.move(quarantine + suffix, to: quarantine + ".1" + suffix)
            }
        }
        try disk.move(draft, to: complete)
    }

    /// Sets the corrupt files aside and installs a committed draft, if there is one. Idempotent.
    func installCommittedDraft() throws {
        guard disk.exists(complete) else { return }
        try removeSidecarFiles()
        for suffix in ["-wal", ""] { try disk.move(database + suffix, to: quarantine + suffix) }
        try disk.move(complete, to: database)
    }

    /// Removes the files that describe the log and the health of a database that is being replaced.
    func removeSidecarFiles() throws {
        for path in [database + "-shm", database + "-journal", walMarker, request] {
            try disk.remove(path)
        }
    }

    /// Removes the corrupt copies that rebuilds have set aside.
    func removeQuarantine() throws(StoreError) {
        for path in ["", "-wal", ".1", ".1-wal"].map({ quarantine + $0 }) {
            do { try disk.remove(path) } catch { throw StoreError(error) }
            if disk.exists(path) { throw .unusable("cannot remove \(path)") }
        }
    }

    func restoreIfRemoved(_ file: any RawFile) throws {
        if !file.isAtPath, !holdsData(file.path) { try disk.restore(file) }
    }

    /// An empty file counts as absent: a new SQLite connection recreates a removed log.
    func holdsData(_ path: String) -> Bool { size(of: path) > 0 }

    private func size(of path: String) -> Int { disk.size(of: path) ?? 0 }
}
