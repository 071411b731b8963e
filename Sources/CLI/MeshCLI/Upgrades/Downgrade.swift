// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshIdentity
import MeshSQLite
import MeshStore

struct Downgrade: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "downgrade",
        abstract: "Prepare a stopped server's data for version 0.2.0 or 0.1.0.",
        discussion: """
            Run it before you install the older version. It keeps all data, and can be repeated. \
            The next start of this version upgrades the database again.
            """)

    @Option(help: "The data directory (default: $MESH_DATA or /var/lib/mesh).") var data: String?

    func run() async throws {
        let path: String = Target.dataPath(data)
        umask(0o077)
        do {
            let (from, to) = try await asOwner(of: path) {
                try DataDirectory(path).downgradeDatabase()
            }
            Console.line(
                from > to
                    ? "downgraded \(path) from schema \(from) to \(to)"
                    : "\(path) needs no downgrade")
        } catch  where error is StoreError || error is DirectoryError {
            throw Failure("\(error)")
        }
    }
}
