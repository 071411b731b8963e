// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshTable

/// An open file that can be read from its start any number of times.
package final class InputFile {
    static let chunkSize = 64 << 10

    let descriptor: Int32
    package private(set) var size = 0
    /// Where the latest read ended, for a progress display.
    package private(set) var position = 0

    private init(descriptor: Int32) { self.descriptor = descriptor }

    deinit { close(descriptor) }

    /// Opens a path, or standard input for `-`. A pipe is copied to a temporary file first.
    package static func open(_ path: String) throws -> InputFile {
        let descriptor = path == "-" ? dup(STDIN_FILENO) : Glibc.open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            if errno == ENOENT { throw SystemError(path) }
            throw systemError("cannot open the file")
        }
        let file = InputFile(descriptor: descriptor)
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw systemError("cannot open the file") }
        if status.st_mode & S_IFMT == S_IFREG, lseek(descriptor, 0, SEEK_CUR) == 0 {
            file.size = status.st_size
            return file
        }
        let copy = try temporary()
        var chunk = [UInt8](repeating: 0, count: chunkSize)
        while true {
            let count = try retrying("cannot read the file") {
                Glibc.read(file.descriptor, &chunk, chunkSize)
            }
            if count == 0 { return copy }
            try copy.append(chunk[..<count])
        }
    }

    /// An empty file in `$TMPDIR` without a name, which disappears with the process.
    static func temporary() throws -> InputFile {
        let folder = FileManager.default.temporaryDirectory.path
        var name = Array("\(folder)/meshctl-XXXXXX".utf8CString)
        let descriptor = mkstemp(&name)
        guard descriptor >= 0 else {
            throw systemError("cannot create a file in \(folder) (set TMPDIR)")
        }
        unlink(name)
        return InputFile(descriptor: descriptor)
    }

    func append(_ bytes: Bytes) throws {
        var rest = bytes
        while !rest.isEmpty {
            let count = try Self.retrying("cannot write a temporary file (set TMPDIR)") {
                rest.withUnsafeBytes { pwrite(descriptor, $0.baseAddress, $0.count, size) }
            }
            rest = rest.dropFirst(count)
            size += count
        }
    }

    /// Returns fewer than `count` bytes only at the end of the file.
    package func read(at offset: Int, count: Int) throws -> [UInt8] {
        try [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            while filled < count, let start = buffer.baseAddress {
                let more = try Self.retrying("cannot read the file") {
                    pread(descriptor, start + filled, count - filled, offset + filled)
                }
                if more == 0 { break }
                filled += more
            }
        }
    }

    func stream() -> ByteStream {
        var offset = 0
        return { [self] in
            let chunk = try read(at: offset, count: Self.chunkSize)
            offset += chunk.count
            position = offset
            guard offset <= size, !chunk.isEmpty || offset == size else {
                throw TableError("the file changed while it was being read")
            }
            return chunk
        }
    }

    private static func retrying(_ action: String, _ call: () -> Int) throws -> Int {
        while true {
            let result = call()
            if result >= 0 { return result }
            if errno != EINTR { throw systemError(action) }
        }
    }

    private static func systemError(_ action: String) -> TableError {
        TableError("\(action): \(String(cString: strerror(errno)))")
    }
}
