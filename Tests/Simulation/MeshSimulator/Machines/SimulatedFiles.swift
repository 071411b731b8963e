// SPDX-License-Identifier: Apache-2.0

internal import MeshSQLite
internal import MeshStore

/// Adapts a `SimulatedDisk` to the file operations that database recovery uses.
struct SimulatedFiles: DatabaseDisk {
    private struct File: RawFile {
        let disk: SimulatedDisk
        let path: String
        let name: String

        var size: Int { disk.size(name) }
        var isAtPath: Bool { disk.exists(name) }

        func read(_ count: Int, at offset: Int) throws(StoreError) -> [UInt8] {
            var bytes = [UInt8](repeating: 0, count: count)
            let read = bytes.withUnsafeMutableBytes { disk.read(name, at: offset, into: $0) }
            guard read != nil else { throw SimulatedFiles.ioError }
            return bytes
        }
    }

    private static let ioError = StoreError.database(code: 10, message: "disk I/O error")

    let disk: SimulatedDisk

    private func name(_ path: String) -> String { String(path.dropFirst(disk.path.count)) }

    func open(_ path: String) throws(StoreError) -> (any RawFile)? {
        if disk.isDead { throw Self.ioError }
        return disk.exists(name(path)) ? File(disk: disk, path: path, name: name(path)) : nil
    }

    func size(of path: String) -> Int? { disk.exists(name(path)) ? disk.size(name(path)) : nil }

    func write(_ bytes: [UInt8], to path: String) throws {
        let draft = name(path) + ".new"
        disk.delete(draft)
        guard disk.open(draft, creating: true) else { throw Self.ioError }
        let written = disk.write(draft, at: 0, bytes)
        if written == .full { throw StoreError.diskFull }
        guard written == .done, disk.sync(draft) else { throw Self.ioError }
        try move(path + ".new", to: path)
    }

    func touch(_ path: String) -> Bool { disk.open(name(path), creating: true) }

    func remove(_ path: String) { disk.delete(name(path)) }

    func move(_ source: String, to target: String) throws {
        guard disk.rename(name(source), to: name(target)) else { throw Self.ioError }
    }

    func restore(_ file: any RawFile) throws {
        try write(file.read(file.size, at: 0), to: file.path)
    }

    func freeSpace(beside path: String) -> Int { disk.fault == .full ? 0 : .max }

    func canAllocate(_ count: Int, beside path: String) -> Bool { disk.fault != .full }
}
