// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics

extension DataDirectory {
    package var queryIndex: String { path + "/index.sqlite" }

    package var remoteStore: RemoteStoreFiles { RemoteStoreFiles(directory: self) }
}

/// The files of a data directory whose records are in a database server.
package struct RemoteStoreFiles: Sendable {
    /// An empty file that asks for one action, and is removed once that is done.
    package enum Signal: String, Sendable {
        /// Start with an empty store if the database has none.
        case createStore = "create-store.signal"
        /// Delete the store's rows once the server has left the mesh.
        case removeStore = "remove-store.signal"
    }

    package static let numberName: String = "store.number"

    let directory: DataDirectory

    private var path: String { directory.path }
    private var numberFile: String { path + "/" + Self.numberName }

    /// The folder in which the tables of a restored backup wait to be loaded into the database.
    package var restoredTables: String { path + "/restored-tables" }

    package var hasRestoredTables: Bool { FileManager.default.fileExists(atPath: restoredTables) }

    package func removeRestoredTables() throws { try removeIfPresent(restoredTables) }

    /// The number that identifies the node's store in the database; nil if it has never had one.
    package func number() throws -> Int? {
        guard FileManager.default.fileExists(atPath: numberFile) else { return nil }
        // The guard below throws for an unreadable file too.
        let text = try? String(contentsOfFile: numberFile, encoding: .utf8)
        guard let number = Int(text?.stripped ?? "") else {
            throw DirectoryError.unusable("\(numberFile) is unreadable or holds no number")
        }
        return number
    }

    /// Whether a database without the node's store may be given a new one.
    package func mayCreateStore() throws -> Bool {
        try number() == nil || has(.createStore) || hasRestoredTables
    }

    /// Records that the node's store exists, so that an empty database never replaces it.
    package func noteStoreExists(number: Int) throws {
        if try self.number() != number {
            try DataDirectory.write(Array("\(number)\n".utf8), to: numberFile, mode: 0o600)
        }
        try set(.createStore, to: false)
    }

    /// Removes the query indexes, which must not be open.
    package func discardQueryIndex() throws {
        for suffix in ["-wal", "-shm", ""] { try removeIfPresent(directory.queryIndex + suffix) }
    }

    package func file(of signal: Signal) -> String { path + "/" + signal.rawValue }

    package func has(_ signal: Signal) -> Bool {
        FileManager.default.fileExists(atPath: file(of: signal))
    }

    package func set(_ signal: Signal, to isSet: Bool) throws {
        guard isSet else { return try removeIfPresent(file(of: signal)) }
        try DataDirectory.write([], to: file(of: signal), mode: 0o600)
    }

    private func removeIfPresent(_ file: String) throws {
        guard FileManager.default.fileExists(atPath: file) else { return }
        try FileManager.default.removeItem(atPath: file)
    }
}
