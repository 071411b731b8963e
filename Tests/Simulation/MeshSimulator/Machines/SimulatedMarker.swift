// SPDX-License-Identifier: Apache-2.0

internal import MeshRuntime
internal import MeshSQLite
internal import MeshStore

/// The file on a simulated disk that exists until a new or restored database has caught up.
struct SimulatedMarker: CatchUpMarker {
    let files: SimulatedFiles

    private var path: String { DataDirectory.catchUpMarker(of: files.disk.path + "mesh.sqlite") }

    func read() throws -> [UInt8]? { try files.open(path).map { try $0.read($0.size, at: 0) } }
    func write(_ content: [UInt8]) throws { try files.write(content, to: path) }
    func remove() { files.remove(path) }
}
