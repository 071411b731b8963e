// SPDX-License-Identifier: Apache-2.0

#if canImport(Darwin)
    internal import Darwin
#else
    internal import Glibc
#endif

/// An open file or pipe with blocking, unbuffered I/O. Its last reference closes it.
package final class SystemFile: Sendable {
    package enum Access {
        case read, write, update
    }

    package static let standardInput = SystemFile(owning: STDIN_FILENO, name: "standard input")
    private static let pieceBytes: Int = 256 << 10

    /// The descriptor is valid only while this object lives.
    package let descriptor: Int32
    private let name: String

    package init(owning descriptor: Int32, name: String) {
        self.descriptor = descriptor
        self.name = name
    }

    /// Opens a file that exists.
    package convenience init(_ path: String, for access: Access = .read) throws {
        let mode: Int32 = access == .read ? O_RDONLY : access == .write ? O_WRONLY : O_RDWR
        self.init(owning: try retrying(path) { open(path, mode | O_CLOEXEC) }, name: path)
    }

    /// Renames a file atomically, replacing any that has the new name.
    package static func move(_ path: String, to newPath: String) throws(SystemError) {
        guard rename(path, newPath) == 0 else { throw SystemError(newPath) }
    }

    deinit { close(descriptor) }

    /// Returns fewer than `limit` bytes only at the end of the file.
    ///
    /// - Parameter offset: where to read; by default, after the last read or write without one.
    package func read(upTo limit: Int = .max, at offset: Int? = nil) throws -> [UInt8] {
        var bytes: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: min(limit, Self.pieceBytes))
        while bytes.count < limit {
            let wanted: Int = min(piece.count, limit - bytes.count)
            let count: Int = try retrying(name) {
                guard let offset else { return systemRead(descriptor, &piece, wanted) }
                return pread(descriptor, &piece, wanted, off_t(offset + bytes.count))
            }
            if count == 0 { break }
            if count == limit { return piece }
            bytes += piece[..<count]
        }
        return bytes
    }

    package func write(_ bytes: [UInt8]) throws {
        var rest: ArraySlice<UInt8> = bytes[...]
        while !rest.isEmpty {
            let count: Int = try rest.withUnsafeBytes { buffer in
                try retrying(name) { systemWrite(descriptor, buffer.baseAddress, buffer.count) }
            }
            rest = rest.dropFirst(count)
        }
    }

    /// Moves to the end and returns the size. It fails for a pipe.
    package func seekToEnd() throws -> Int {
        Int(clamping: try retrying(name) { lseek(descriptor, 0, SEEK_END) })
    }

    package func synchronize() throws { _ = try retrying(name) { fsync(descriptor) } }
}

// Aliases of the system calls, which the methods of `SystemFile` would shadow.
private let (systemRead, systemWrite) = (read, write)

private func retrying<Value: SignedInteger>(_ subject: String, _ call: () -> Value) throws -> Value
{
    while true {
        let result: Value = call()
        if result >= 0 { return result }
        if errno != EINTR { throw SystemError(subject) }
    }
}
